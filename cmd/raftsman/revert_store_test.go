package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"math"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/cmd/internal/revert"
	"raftsman.dev/node/nodetest"
)

// The exit codes of `raftsman revert`.
const (
	exitOK      = 0
	exitError   = 1
	exitSkipped = 2 // at least one key was skipped
)

// revertStore is the test fixture for the revert command. It provides helpers that read and write a cluster, and also
// acts as the command's gRPC connection and standard input, so that tests can intercept both.
type revertStore struct {
	*testing.T
	conn *grpc.ClientConn
	// intercept, if not nil, is called for each of the command's unary requests. Calling send executes the request.
	intercept func(request any, send func() error) error
	// input is the standard input of the command.
	input string
	// beforeAnswer, if not nil, is called when the command reads its input.
	beforeAnswer func()
	// stderr, if not nil, separates the command's standard error from its standard output.
	stderr *strings.Builder
	// restore is passed to the command as revert.Cluster.Restore.
	restore func(context.Context, revert.Point) (revert.Copy, error)
}

// Invoke and NewStream implement grpc.ClientConnInterface.
func (s revertStore) Invoke(ctx context.Context, method string, request, reply any, options ...grpc.CallOption) error {
	send := func() error { return s.conn.Invoke(ctx, method, request, reply, options...) }
	if s.intercept == nil {
		return send()
	}
	return s.intercept(request, send)
}

func (s revertStore) NewStream(
	ctx context.Context,
	desc *grpc.StreamDesc,
	method string,
	options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	return s.conn.NewStream(ctx, desc, method, options...)
}

// Read implements the command's standard input.
func (s revertStore) Read(p []byte) (int, error) {
	if s.beforeAnswer != nil {
		s.beforeAnswer()
	}
	return copy(p, s.input), io.EOF
}

// revert runs the command, and returns its exit code.
func (s revertStore) revert(out *strings.Builder, flags string) int {
	var o revert.Options
	cmd := &cobra.Command{SilenceUsage: true, SilenceErrors: true}
	cluster := revert.Cluster{Name: "demo", Conn: s, Restore: s.restore}
	cmd.RunE = func(*cobra.Command, []string) error { return o.Run(cmd, cluster, nil) }
	o.Register(cmd)

	cmd.SetIn(s)
	cmd.SetOut(out)
	cmd.SetErr(cmp.Or(s.stderr, out))
	cmd.SetArgs(strings.Fields(flags))
	return output.Finish(cmd.ErrOrStderr(), "raftsman", cmd.ExecuteContext(nodetest.Context(s)))
}

// timeColumn matches the time before a listed change, which is missing on etcd.
var timeColumn = regexp.MustCompile(`(?m)^  \S+Z \(\w+ ago\) +`)

// secretValue matches the value that no output may contain, but not a key with the word "secrets".
var secretValue = regexp.MustCompile(`secret($|[^s])`)

// requireRevert runs the command, and checks its exit code and that its output contains all the parts. A part may omit
// the timeColumn. It also checks that the output contains no terminal escape sequence and no value. Tests use "secret"
// as the value for that purpose.
func (s revertStore) requireRevert(flags string, code int, parts ...string) {
	s.Helper()
	var out strings.Builder
	if got := s.revert(&out, flags); got != code {
		s.Fatalf("%s: exit code %d, want %d:\n%s", flags, got, code, &out)
	}

	withoutTimes := timeColumn.ReplaceAllString(out.String(), "  ")
	for _, part := range parts {
		if !strings.Contains(out.String(), part) && !strings.Contains(withoutTimes, part) {
			s.Fatalf("%s: output:\n%s\nwant it to contain %q", flags, &out, part)
		}
	}
	if secretValue.MatchString(out.String()) || strings.Contains(out.String(), "\x1b") {
		s.Fatalf("%s: output = %q, want no values and no escape sequences", flags, &out)
	}
}

// write executes the operations in one transaction, and returns the resulting revision.
func (s revertStore) write(ops ...*pb.RequestOp) int64 {
	s.Helper()
	r, err := pb.NewKVClient(s.conn).Txn(s.Context(), &pb.TxnRequest{Success: ops})
	nodetest.NoError(s, err)
	return r.Header.Revision
}

// revision returns the current revision.
func (s revertStore) revision() int64 { return s.write() }

// fill writes n keys, from PREFIX000000 upwards, and returns the resulting revision.
func (s revertStore) fill(prefix string, n int, value string) (revision int64) {
	s.Helper()

	// Stay within the limits of a transaction: 128 operations, and about 1 MiB.
	step := min(128, max(1, (1<<20)/(len(prefix)+len(value))))
	for first := 0; first < n; first += step {
		revision = s.write(nodetest.Ops(min(step, n-first), func(i int) *pb.RequestOp {
			return nodetest.OpPut(fmt.Sprintf("%s%06d", prefix, first+i), value)
		})...)
	}
	return revision
}

// deleteAll deletes all keys in one revision, and returns that revision.
func (s revertStore) deleteAll() int64 { return s.write(nodetest.OpDelete("\x00", "\x00")) }

func (s revertStore) compact(revision int64) {
	s.Helper()
	nodetest.Expect(s, nil)(pb.NewKVClient(s.conn).Compact(s.Context(), &pb.CompactionRequest{Revision: revision}))
}

// keyContent is the part of a key's state that a revert restores. The zero value represents a missing key.
type keyContent struct {
	exists bool
	value  string
	lease  int64
}

func (s revertStore) contents() map[string]keyContent {
	s.Helper()
	all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}
	r, err := pb.NewKVClient(s.conn).Range(s.Context(), all, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	nodetest.NoError(s, err)

	contents := map[string]keyContent{}
	for _, kv := range r.Kvs {
		contents[string(kv.Key)] = keyContent{true, string(kv.Value), kv.Lease}
	}
	return contents
}

func (s revertStore) requireContents(want map[string]keyContent) {
	s.Helper()
	got := s.contents()
	both := maps.Clone(got)
	maps.Copy(both, want)

	for key := range both {
		if got[key] != want[key] {
			s.Fatalf("%.40q is %.60q, want %.60q", key, fmt.Sprint(got[key]), fmt.Sprint(want[key]))
		}
	}
}
