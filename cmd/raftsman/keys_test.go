package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

// runKeyCommand runs a command against a member.
func runKeyCommand(ctx context.Context, endpoint, input string, out io.Writer, args ...string) error {
	root := newRootCommand()
	root.SetArgs(append(args, "--endpoints", endpoint))
	root.SetIn(strings.NewReader(input))
	root.SetOut(out)
	return root.ExecuteContext(ctx)
}

func TestPutGetAndDel(t *testing.T) {
	endpoint := nodetest.StartCluster(t, nil, "a").Member("a").ClientAddress()
	t.Setenv("ETCDCTL_ENDPOINTS", "other.example:2379") // ignored, because --endpoints is set

	for _, step := range []struct{ command, input, want string }{
		{"put a/1 one", "", "OK\n"},
		{"put a/2", "two\nlines", "OK\n"},
		{"put b other", "", "OK\n"},
		{"get a/1", "", "a/1\none\n"},
		{"get a/", "", ""},
		{"get a/ --prefix", "", "a/1\none\na/2\ntwo\nlines\n"},
		{"get a/ --prefix --keys-only", "", "a/1\n\na/2\n\n"},
		{"get a/ --prefix --limit 1", "", "a/1\none\n"},
		{"get a/1 --print-value-only", "", "one\n"},
		{"del a/", "", "0\n"},
		{"del a/ --prefix", "", "2\n"},
		{"get b", "", "b\nother\n"},
		{"get a/ --prefix --rev 2", "", "a/1\none\n"},
	} {
		var out strings.Builder
		err := runKeyCommand(t.Context(), endpoint, step.input, &out, strings.Fields(step.command)...)
		if err != nil || out.String() != step.want {
			t.Errorf("%s prints %q with the error %v, want %q", step.command, out.String(), err, step.want)
		}
	}

	for command, want := range map[string]string{
		"put b":           "standard input is empty",
		"put b two words": "write `raftsman put KEY [VALUE]`",
		"get":             "write `raftsman get KEY`",

		"get b --count-only":                   "or use `etcdctl get`",
		"put b c --lease 1":                    "or use `etcdctl put`",
		"put b -5":                             "put -- before an argument",
		"get a c":                              "for a range of keys, use etcdctl",
		"get b -w table":                       "use etcdctl for its other formats",
		"get b --print-value-only -w json":     "cannot be combined",
		"get b --print-value-only --keys-only": "cannot be combined",
		"get b --rev -1":                       "must not be negative",
		"get b --rev 99":                       "future revision",
	} {
		err := runKeyCommand(t.Context(), endpoint, "", io.Discard, strings.Fields(command)...)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", command, err, want)
		}
	}
}

// The Go client's own limit of 2 MiB must not apply.
func TestPutIsAsLargeAsTheMemberAllows(t *testing.T) {
	cluster := nodetest.StartCluster(t, func(cfg *node.Config) { cfg.Limits.RequestBytes = 4 << 20 }, "a")
	put := func(bytes int) error {
		value := strings.Repeat("v", bytes)
		return runKeyCommand(t.Context(), cluster.Member("a").ClientAddress(), value, io.Discard, "put", "k")
	}

	if err := put(3 << 20); err != nil {
		t.Errorf("a put within the member's limit: %v", err)
	}
	if err := put(5 << 20); err == nil {
		t.Error("a put beyond the member's limit has succeeded")
	}
}

// The expected lines are what etcdctl 3.7 prints, with the cluster's own IDs and term.
func TestJSONOutput(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	m := cluster.Member("a")
	empty, err := cluster.KV("a").Range(nodetest.Context(t), &pb.RangeRequest{Key: []byte("a")})
	nodetest.NoError(t, err)
	header := func(revision int) string {
		return fmt.Sprintf(`{"cluster_id":%d,"member_id":%d,"revision":%d,"raft_term":%d}`,
			empty.Header.ClusterId, empty.Header.MemberId, revision, empty.Header.RaftTerm)
	}
	const pair = `{"key":"YQ==","create_revision":2,"mod_revision":2,"version":1,"value":"b25l"}`

	for _, step := range []struct{ command, want string }{
		{"put a one", `{"header":` + header(2) + `}`},
		{"get a", `{"header":` + header(2) + `,"kvs":[` + pair + `],"count":1}`},
		{"del a", `{"header":` + header(3) + `,"deleted":1}`},
	} {
		var out strings.Builder
		err := runKeyCommand(t.Context(), m.ClientAddress(), "", &out, strings.Fields(step.command+" -w json")...)
		if err != nil || out.String() != step.want+"\n" {
			t.Errorf("%s prints %q with the error %v, want %q", step.command, out.String(), err, step.want)
		}
	}
}

func TestMissingUserIsExplained(t *testing.T) {
	t.Parallel()
	endpoint := nodetest.StartAuthCluster(t, nil, "a").Member("a").ClientAddress()
	err := runKeyCommand(t.Context(), endpoint, "", io.Discard, "get", "a")
	if err == nil || !strings.Contains(err.Error(), "add --user") {
		t.Errorf("get without credentials: error = %v, want advice about --user", err)
	}
}

func TestWatchFromRevision(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	ctx := nodetest.Context(t)
	for _, value := range []string{"two", "three", "four"} { // each value is its revision
		nodetest.Put(t, cluster.KV("a"), "a/1", value)
	}

	const want = "PUT\na/1\nthree\nPUT\na/1\nfour\n"
	got := make([]byte, len(want))
	_, err := io.ReadFull(startWatch(ctx, t, cluster, "a", "--rev", "3"), got)
	if string(got) != want {
		t.Errorf("watch --rev 3 prints %q with the error %v, want %q", got, err, want)
	}

	_, err = cluster.KV("a").Compact(ctx, &pb.CompactionRequest{Revision: 4})
	nodetest.NoError(t, err)
	for _, command := range []string{"get", "watch"} {
		err := runKeyCommand(ctx, cluster.Member("a").ClientAddress(), "", io.Discard, command, "a/1", "--rev", "2")
		if err == nil || !strings.Contains(err.Error(), "compacted: specify a later --rev") {
			t.Errorf("%s at a compacted revision: error = %v, want advice about --rev", command, err)
		}
	}
}

// A script such as `raftsman get a > file && raftsman del a` must stop if the file's disk is full.
func TestCommandsReportFailedOutput(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	endpoint := cluster.Member("a").ClientAddress()
	ctx := nodetest.Context(t)
	reader, closed := io.Pipe()
	reader.Close()

	run := func(command string) {
		err := runKeyCommand(ctx, endpoint, "", closed, strings.Fields(command)...)
		if !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("%s with a closed output: error = %v, want %v", command, err, io.ErrClosedPipe)
		}
	}

	// The watch prints nothing until the put below, so start it first.
	var watch sync.WaitGroup
	defer watch.Wait()
	watch.Go(func() { run("watch a") })
	awaitWatcher(t, cluster, "a")

	for _, command := range []string{"put a one", "get a", "del a", "status"} {
		run(command)
	}
}

func awaitWatcher(t *testing.T, cluster *nodetest.Cluster, member string) {
	t.Helper()
	nodetest.Eventually(t, "a watcher on "+member, func() error {
		if cluster.Metric(member, "raftsman_watchers") == 0 {
			return errors.New("raftsman_watchers = 0, want at least 1")
		}
		return nil
	})
}

// startWatch runs `raftsman watch a/ --prefix` against the member until ctx is done, and returns a reader for its
// output. When the command exits, the reader returns the command's error.
func startWatch(
	ctx context.Context,
	t *testing.T,
	cluster *nodetest.Cluster,
	member string,
	flags ...string,
) *bufio.Reader {
	t.Helper()
	endpoint := cluster.Member(member).ClientAddress()
	reader, writer := io.Pipe()
	t.Cleanup(func() { reader.Close() })

	root := newRootCommand()
	root.SetArgs(append([]string{"watch", "a/", "--prefix", "--endpoints", endpoint}, flags...))
	root.SetOut(writer)
	root.SetErr(writer) // so that events and outage messages appear in order
	go func() { writer.CloseWithError(root.ExecuteContext(ctx)) }()

	awaitWatcher(t, cluster, member)
	return bufio.NewReader(reader)
}

// `raftsman watch` must report that its member is down, resume after the restart, and exit silently when interrupted.
func TestWatchAcrossRestart(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	endpoint := cluster.Member("a").ClientAddress()
	ctx, interrupt := context.WithCancel(nodetest.Context(t))
	defer interrupt()
	output := startWatch(ctx, t, cluster, "a")

	run := func(command string) {
		t.Helper()
		if err := runKeyCommand(ctx, endpoint, "", io.Discard, strings.Fields(command)...); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(lines ...string) {
		t.Helper()
		for _, want := range lines {
			if got, err := output.ReadString('\n'); got != want+"\n" {
				t.Fatalf("watch prints %q with the error %v, want %q", got, err, want)
			}
		}
	}

	run("put a/1 one")
	expect("PUT", "a/1", "one")

	cluster.Stop("a")
	expect("no connection to " + endpoint + ": the watch resumes when a member is back")

	cluster.Start(cluster.Config("a"))
	cluster.AwaitReady("a")
	run("del a/1")
	expect("DELETE", "a/1", "")

	interrupt()
	if rest, err := io.ReadAll(output); len(rest) > 0 || err != nil {
		t.Errorf("after the interrupt: output = %q, error = %v, want neither", rest, err)
	}
}

// With one of two members down, a loses its leader. The watch must fail, because silence would suggest that nothing has
// changed.
func TestWatchEndsWithoutLeader(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b")
	output := startWatch(nodetest.Context(t), t, cluster, "a")

	cluster.Crash("b")
	if _, err := io.ReadAll(output); err == nil || !strings.Contains(err.Error(), "no leader") {
		t.Errorf("the watch ends with the error %v, want one that names the missing leader", err)
	}
}

func TestKeyCommandReportsUnreachableEndpoint(t *testing.T) {
	t.Parallel()
	endpoint := nodetest.FreeAddress(t)

	err := runKeyCommand(t.Context(), endpoint, "", io.Discard, "watch", "a")
	for _, want := range []string{"cannot connect to " + endpoint, "connection refused"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("a watch without a member: got %v, want an error with %q", err, want)
		}
	}
}

func TestKeyCommandMistakes(t *testing.T) {
	wantError(t, "raftsman set a b", "raftsman put")
	wantError(t, "raftsman delete a", "raftsman del")
}
