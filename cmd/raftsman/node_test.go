package main

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/settings"
	"raftsman.dev/node"
)

// startup is the result of parsing the flags of `raftsman node`, without starting a member.
type startup struct {
	cfg node.Config
	err error
}

// configure parses and validates a space-separated list of flags.
func configure(flags string) startup {
	cmd := &cobra.Command{}
	s := settings.Register(cmd, settings.Program{Path: "raftsman"})
	if err := cmd.ParseFlags(strings.Fields(flags)); err != nil {
		return startup{err: err}
	}

	cfg, err := s.Config()
	if err != nil {
		return startup{err: err}
	}
	cfg.Default()
	return startup{cfg: cfg, err: cfg.Validate()}
}

// Even in a world-readable data directory, the member's files must be accessible only to its own user.
func TestDataIsPrivate(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	if err := errors.Join(os.Mkdir(data, 0o755), os.Chmod(data, 0o755)); err != nil {
		t.Fatal(err)
	}

	runNode(t, data)
	files := 0

	err := filepath.WalkDir(data, func(path string, d fs.DirEntry, err error) error {
		if err != nil || path == data {
			return err
		}
		info, err := d.Info()
		if err == nil && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("mode of %s = %v, want no access for group and others", path, info.Mode())
		}
		files++
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	// Guard against a walk that passes because the member has written almost nothing.
	if files < 8 {
		t.Errorf("found %d files and directories, want at least 8", files)
	}
}

// hasOpenedData reports whether a starting member has opened its log and store. At that point the member has created
// the file "home", and has rewritten its identity file with a new incarnation number. before is the content of the
// identity file before the start.
func hasOpenedData(dir string, before []byte) bool {
	_, err := os.Stat(filepath.Join(dir, "member", "home"))
	now, _ := os.ReadFile(filepath.Join(dir, "member", "identity"))
	return err == nil && !bytes.Equal(now, before)
}

// runNode runs `raftsman node` until it has opened its log and store.
func runNode(t *testing.T, dir string) {
	t.Helper()
	before, _ := os.ReadFile(filepath.Join(dir, "member", "identity"))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	cmd := newNodeCommand()
	cmd.SilenceUsage, cmd.SilenceErrors = true, true
	cmd.SetOut(&bytes.Buffer{})

	cmd.SetArgs([]string{
		"--name=a", "--data-dir=" + dir, "--election-timeout=150ms", "--heartbeat-interval=50ms", "--log-level=error",
		"--listen-client-urls=http://127.0.0.1:0", "--listen-peer-urls=http://127.0.0.1:0",
		"--listen-metrics-urls=http://127.0.0.1:0", "--listen-admin-urls=http://127.0.0.1:0",
	})

	done := make(chan error, 1)
	go func() { done <- cmd.ExecuteContext(ctx) }()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()

	for !hasOpenedData(dir, before) {
		select {
		case err := <-done:
			t.Fatalf("the member exited before it opened its data: %v", err)
		case <-tick.C:
		}
	}

	cancel()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

// The error must identify the invalid flag or argument.
func TestInvalidFlagsAreRejected(t *testing.T) {
	for args, wantText := range map[string]string{
		"extra": `accepts only flags, but got the argument "extra"`,
		"--name=a --data-dir=" + t.TempDir() + " --watch-progress-notify-interval=1ms": "at least 100ms",
	} {
		cmd := newNodeCommand()
		cmd.SilenceUsage, cmd.SilenceErrors = true, true
		cmd.SetArgs(strings.Fields(args))
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		if err := cmd.ExecuteContext(ctx); err == nil || !strings.Contains(err.Error(), wantText) {
			t.Errorf("%s: error = %v, want one that contains %q", args, err, wantText)
		}
		cancel()
	}
}
