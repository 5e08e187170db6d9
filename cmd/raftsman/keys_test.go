package main

import (
	"bufio"
	"context"
	"io"
	"strings"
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

func TestWatchPrintsChanges(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	endpoint := cluster.Member("a").ClientAddress()
	ctx, stop := context.WithCancel(nodetest.Context(t))
	defer stop()

	reader, writer := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		ended <- runKeyCommand(ctx, endpoint, "", writer, "watch", "a/", "--prefix")
		writer.Close()
	}()

	// The command does not say when it has begun, so the key is written until it prints something.
	go func() {
		for ctx.Err() == nil {
			_ = runKeyCommand(ctx, endpoint, "", io.Discard, "put", "a/1", "one") // the output of the watch tells
		}
	}()

	const want = "PUT\na/1\none\n"
	got, _ := bufio.NewReader(reader).Peek(len(want))
	if string(got) != want {
		t.Errorf("watch prints %q, want %q", got, want)
	}

	stop()
	reader.Close()
	if err := <-ended; err != nil {
		t.Errorf("an interrupted watch ends with the error %v", err)
	}
}

func TestKeyCommandNamesSilentEndpoint(t *testing.T) {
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

	t.Setenv("ETCDCTL_ENDPOINTS", "other.example:2379")
	wantError(t, "raftsman get a", "ETCDCTL_ENDPOINTS is set")
}
