package main

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"raftsman.dev/cmd/internal/help"
	"raftsman.dev/cmd/internal/release"
)

// outputOf runs the program with args, and returns its output. It fails the test if the program fails.
func outputOf(t *testing.T, args ...string) string {
	t.Helper()
	var out strings.Builder
	cmd := newRootCommand()
	cmd.SetOut(&out)
	cmd.SetArgs(args)
	if err := cmd.ExecuteContext(t.Context()); err != nil {
		t.Fatalf("run the operator with %v: %v", args, err)
	}
	return out.String()
}

func TestVersion(t *testing.T) {
	if got, want := outputOf(t, "--version"), "raftsman-operator version "+release.Version+"\n"; got != want {
		t.Errorf("--version prints %q, want %q", got, want)
	}
}

func TestHelpFits(t *testing.T) {
	for _, cmd := range help.All(newRootCommand()) {
		path := cmd.CommandPath()
		text := outputOf(t, strings.Fields(path + " --help")[1:]...)
		if !strings.Contains(text, "Usage:") {
			t.Errorf("%s --help prints %q, want a \"Usage:\" section", path, text)
		}

		for line := range strings.SplitSeq(text, "\n") {
			if len(line) > help.Width {
				t.Errorf("%s --help: line has %d columns, want at most %d: %s", path, len(line), help.Width, line)
			}
		}
	}
}

// Each error for an invalid setting must identify the setting and explain how to fix it.
func TestInvalidSettingsAreRejectedWithAdvice(t *testing.T) {
	for _, name := range []string{"KUBECONFIG", "POD_NAMESPACE", "RAFTSMAN_MEMBER_IMAGE", "KUBERNETES_SERVICE_HOST"} {
		t.Setenv(name, "")
	}
	t.Setenv("HOME", t.TempDir())
	for args, want := range map[string]string{
		"":                                        "set --member-image or RAFTSMAN_MEMBER_IMAGE",
		"--log-level=loud":                        "it must be debug, info, warn",
		"--member-image=i":                        "set --namespace or POD_NAMESPACE",
		"--member-image=i --concurrency=0":        "--concurrency is 0: it must be at least 1",
		"--member-image=i --poll-interval=1ms":    "it must be at least 1s",
		"--member-image=i --namespace=n":          "set KUBECONFIG",
		"--member-image=i and-something-that-not": "has no command",
		"nothing --flag":                          `has no command "nothing"`,
	} {
		cmd := newRootCommand()
		cmd.SetArgs(strings.Fields(args))
		cmd.SetOut(&bytes.Buffer{})
		cmd.SetErr(&bytes.Buffer{})
		if err := cmd.ExecuteContext(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("arguments %q: error = %v, want one that contains %q", args, err, want)
		}
	}
}

// probe must retry until the server returns 200 or the timeout expires.
func TestProbe(t *testing.T) {
	var asked atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if asked.Add(1) < 2 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer server.Close()

	if err := probe(t.Context(), server.URL); err != nil {
		t.Errorf("probe: error = %v, want nil", err)
	}
	if got := asked.Load(); got < 2 {
		t.Errorf("probe sent %d requests, want at least 2", got)
	}

	server.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()

	if err := probe(ctx, server.URL); err == nil {
		t.Error("probe of a stopped server succeeded, want an error")
	}
}
