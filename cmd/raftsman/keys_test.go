package main

import (
	"bufio"
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"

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
		{"del a/", "", "0\n"},
		{"del a/ --prefix", "", "2\n"},
		{"get b", "", "b\nother\n"},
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
	} {
		err := runKeyCommand(t.Context(), endpoint, "", io.Discard, strings.Fields(command)...)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", command, err, want)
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
func startWatch(ctx context.Context, t *testing.T, cluster *nodetest.Cluster, member string) *bufio.Reader {
	t.Helper()
	endpoint := cluster.Member(member).ClientAddress()
	reader, writer := io.Pipe()
	t.Cleanup(func() { reader.Close() })

	root := newRootCommand()
	root.SetArgs([]string{"watch", "a/", "--prefix", "--endpoints", endpoint})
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
	for _, want := range []string{"no answer from " + endpoint, "connection refused"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("a watch without a member: got %v, want an error with %q", err, want)
		}
	}
}

func TestKeyCommandMistakes(t *testing.T) {
	wantError(t, "raftsman set a b", "raftsman put")
	wantError(t, "raftsman delete a", "raftsman del")
}
