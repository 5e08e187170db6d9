package main

import (
	"bytes"
	"context"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/hack/programs"
)

// raftsman returns the program in RAFTSMAN_DIFF, or builds one.
func raftsman(t *testing.T) string {
	t.Helper()
	if given := os.Getenv("RAFTSMAN_DIFF"); given != "" {
		return given
	}
	out := filepath.Join(t.TempDir(), "raftsman")
	cmd := exec.CommandContext(t.Context(), "go", "build", "-C", "../../../..", "-ldflags", "-s -w",
		"-o", out, "./cmd/raftsman")
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build raftsman: %v\n%s", err, text)
	}
	return out
}

// etcd returns the path of the etcd program, and builds it if necessary.
func etcd(t *testing.T) string {
	t.Helper()
	path, err := programs.Path(t.Context(), "etcd")
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// TestScripts replays every sequence that once showed a difference. The scripts run one after the other on the same
// stores, except for those that require fresh ones.
func TestScripts(t *testing.T) {
	names, err := filepath.Glob("testdata/*.script")
	if err != nil || len(names) == 0 {
		t.Fatalf("scripts: %v, %v", names, err)
	}

	var fresh, shared []string
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(string(text), freshMark+"\n") {
			fresh = append(fresh, name)
		} else {
			shared = append(shared, name)
		}
	}

	p := &pairs{
		ctx:      context.WithoutCancel(t.Context()),
		root:     t.TempDir(),
		want:     len(fresh) + 1,
		etcd:     etcdProgram(etcd(t)),
		raftsman: raftsmanProgram(raftsman(t)),
	}

	t.Cleanup(func() {
		if err := p.close(); err != nil {
			t.Error(err)
		}
	})

	for _, name := range fresh {
		testScripts(t, p, []string{name})
	}

	testScripts(t, p, shared)
}

// testScripts runs scripts on a pair of fresh stores.
func testScripts(t *testing.T, p *pairs, names []string) {
	stores, err := p.take()
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := stores.stop(); err != nil {
			t.Error(err)
		}
	}()

	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()

	s := newSession(ctx, stores, newMatrix())
	for _, name := range names {
		t.Run(strings.TrimSuffix(filepath.Base(name), ".script"), func(t *testing.T) {
			script, err := loadScript(name)
			if err != nil {
				t.Fatal(err)
			}

			diff, err := s.play(slices.Values(script))
			if err == nil && diff == "" {
				diff, err = s.clear()
			}
			if err != nil {
				t.Fatal(err)
			}
			if diff != "" {
				t.Errorf("difference after %s:\n%s", s.done[len(s.done)-1], diff)
			}
		})
	}
}

// clear closes all streams and removes all leases and keys, so that the next script starts with little state.
func (s *session) clear() (diff string, err error) {
	var all []op
	for n := range s.etcd.streams {
		all = append(all, op{Kind: "CloseWatch", Stream: n, Req: &pb.WatchRequest{}})
	}

	leases, err := pb.NewLeaseClient(s.etcd.conn(0)).LeaseLeases(s.etcd.auth.as(s.etcd.ctx, root),
		&pb.LeaseLeasesRequest{})
	if err != nil {
		return "", err
	}

	for _, l := range leases.GetLeases() {
		all = append(all, op{Kind: "LeaseRevoke", Req: &pb.LeaseRevokeRequest{ID: l.GetID()}})
	}

	all = append(all, op{Kind: "DeleteRange", Req: &pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}})
	for _, o := range all {
		o.User = root
		if diff, err := s.step(o); diff != "" || err != nil {
			return diff, err
		}
	}

	return "", nil
}

// drawn returns n requests of the generator for an artificial state.
func drawn(t *testing.T, seed uint64, n int) []op {
	s := newSide(t.Context(), nil, true)
	s.head, s.compacted = 100, 50
	g := newGenerator(seed, s)
	s.streams[1] = &stream{live: map[int64]int64{0: 0, 7: 200}}
	var all []op
	for range n {
		all = append(all, g.next())
	}
	return all
}

// TestLinesReadBack: random requests are the same after formatting and parsing.
func TestLinesReadBack(t *testing.T) {
	seed := rand.Uint64()
	for _, o := range drawn(t, seed, 5000) {
		back, err := parseOp(o.String())
		if err != nil {
			t.Fatalf("seed %d: %s: %v", seed, o, err)
		}
		if back.Member != o.Member || back.User != o.User || back.Kind != o.Kind || back.Stream != o.Stream ||
			back.Count != o.Count || back.Pad != o.Pad || !proto.Equal(back.Req, o.Req) {
			t.Fatalf("seed %d: %s\nreads back as %s", seed, o, back)
		}
	}
}

// TestSameSeedSameRequests: a seed determines the requests.
func TestSameSeedSameRequests(t *testing.T) {
	seed := rand.Uint64()
	a, b := drawn(t, seed, 500), drawn(t, seed, 500)
	for i := range a {
		if a[i].String() != b[i].String() {
			t.Fatalf("seed %d: %s, then %s", seed, a[i], b[i])
		}
	}
}

// TestClearNth removes each field and list element once.
func TestClearNth(t *testing.T) {
	m := &pb.TxnRequest{Success: []*pb.RequestOp{opPut(&pb.PutRequest{Key: []byte("a"), Lease: 3})}}
	var left []string
	for n := 0; ; n++ {
		c := proto.Clone(m)
		if !clearNth(c, n) {
			break
		}
		left = append(left, oneLine(c))
	}

	want := []string{`success:{request_put:{lease:3}}`, `success:{request_put:{key:"a"}}`, `success:{}`, ``, ``}
	if strings.Join(left, "|") != strings.Join(want, "|") {
		t.Errorf("left %q, want %q", left, want)
	}
}

// TestDifferShowsFields: a difference in one field is shown, and a difference in IDs is ignored.
func TestDifferShowsFields(t *testing.T) {
	a := outcome{resp: &pb.PutResponse{Header: &pb.ResponseHeader{Revision: 2, ClusterId: 1}}}
	b := outcome{resp: &pb.PutResponse{Header: &pb.ResponseHeader{Revision: 2, ClusterId: 5, MemberId: 3, RaftTerm: 4}}}
	for _, o := range []outcome{a, b} {
		plain(&pb.PutRequest{}, o.resp)
	}

	if text := differ(a, b); text != "" {
		t.Errorf("different IDs are reported as a difference:\n%s", text)
	}

	b.resp.(*pb.PutResponse).Header.Revision = 3
	text := differ(a, b)
	if !regexp.MustCompile(`(?m)^-.*"revision": *int64\(2\).*\n\+.*"revision": *int64\(3\)`).MatchString(text) {
		t.Errorf("another revision is shown as:\n%s", text)
	}
}

// TestMatrixWantsCells: print reports an outcome that occurred too rarely.
func TestMatrixWantsCells(t *testing.T) {
	m := newMatrix()
	for range atLeast {
		for row, columns := range reachable() {
			for _, column := range columns {
				m.cells[cell{row, column}]++
			}
		}
	}

	if !m.print(&bytes.Buffer{}) {
		t.Error("a complete matrix is reported as incomplete")
	}

	m.cells[cell{"Put", "ok"}]--
	if m.print(&bytes.Buffer{}) {
		t.Error("an outcome that occurred too rarely is not reported")
	}
}

// TestJudge checks the rules for a single watch stream.
func TestJudge(t *testing.T) {
	event := func(at int64) *pb.WatchResponse {
		r := &pb.WatchResponse{}
		if err := prototext.Unmarshal([]byte(`header:{revision:9} events:{kv:{key:"a"}}`), r); err != nil {
			t.Fatal(err)
		}
		r.Events[0].Kv.ModRevision = at
		return r
	}
	for _, c := range []struct {
		name  string
		tell  []int64
		parts bool
		wrong int
	}{
		{"in order", []int64{2, 3}, false, 0},
		{"backwards", []int64{3, 2}, false, 1},
		{"split", []int64{2, 2}, false, 1},
		{"in announced parts", []int64{2, 2}, true, 0},
		{"beyond the header", []int64{10}, false, 1},
	} {
		w := &stream{last: map[int64]int64{}, more: map[int64]bool{}}
		for _, at := range c.tell {
			r := event(at)
			r.Fragment = c.parts
			w.checkOrder(r)
		}
		if len(w.wrong) != c.wrong {
			t.Errorf("%s: the violations of the order are %q, want %d", c.name, w.wrong, c.wrong)
		}
	}
}

// TestDisputed checks which transactions count as accepted by etcd and rejected by Raftsman.
func TestDisputed(t *testing.T) {
	for _, c := range []struct {
		text string
		want bool
	}{
		{`success:{request_put:{key:"b"}} success:{request_delete_range:{key:"a" range_end:"\x00"}}`, true},
		{`success:{request_put:{key:"b"}} success:{request_delete_range:{key:"c" range_end:"\x00"}}`, false},
		{`success:{request_put:{key:"b"}} failure:{request_delete_range:{key:"a" range_end:"\x00"}}`, false},
		{`success:{request_put:{key:"b"}} success:{request_delete_range:{key:"a" range_end:"c"}}`, false},
		{
			`success:{request_txn:{success:{request_put:{key:"a"}}}} ` +
				`success:{request_txn:{failure:{request_delete_range:{key:"a"}}}}`,
			false,
		},
		{
			`success:{request_txn:{success:{request_delete_range:{key:"a"}}}} ` +
				`success:{request_txn:{failure:{request_put:{key:"a"}}}}`,
			false,
		},
		{`success:{request_put:{key:"a"}} success:{request_txn:{failure:{request_delete_range:{key:"a"}}}}`, false},
		{
			`failure:{request_txn:{success:{request_put:{key:"b"}} success:{request_delete_range:{key:"a" ` +
				`range_end:"\x00"}}}}`,
			true,
		},
	} {
		q := &pb.TxnRequest{}
		if err := prototext.Unmarshal([]byte(c.text), q); err != nil {
			t.Fatal(err)
		}
		if got := putsAndDeletesOpenRange(q); got != c.want {
			t.Errorf("putsAndDeletesOpenRange(%s) = %v, want %v", c.text, got, c.want)
		}
	}
}

// TestNoDrawnLeaseIsAwaited: the generator uses no lease IDs with which short leases expire, because the two sides
// would differ in the time of the expiry.
func TestNoDrawnLeaseIsAwaited(t *testing.T) {
	for _, id := range leaseIDs() {
		if awaited(id) {
			t.Errorf("lease %d may be drawn, and a short one would be left to run out", id)
		}
	}
}
