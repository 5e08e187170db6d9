package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"raftsman.dev/api/admin"
	"raftsman.dev/node"
)

// The operator quotes the termination message as the reason why a member refuses its data. A start that fails for
// another reason must therefore leave the message empty.
func TestOnlyRefusedDataIsReported(t *testing.T) {
	foreign := t.TempDir()
	if err := os.WriteFile(filepath.Join(foreign, "PG_VERSION"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	start := func(flags ...string) error {
		args := []string{"--managed", "--name=a", "--data-dir=" + foreign}
		for _, port := range []string{"client", "peer", "metrics", "admin"} {
			args = append(args, "--listen-"+port+"-urls=http://127.0.0.1:0")
		}

		got := configure(strings.Join(append(args, flags...), " "))
		if got.err != nil {
			return got.err
		}
		return node.Run(t.Context(), got.cfg)
	}
	messageAfter := func(cause error) string {
		file := filepath.Join(t.TempDir(), "termination-log")
		if err := errors.Join(os.WriteFile(file, nil, 0o600), reportRefusedData(file, cause)); err != nil {
			t.Fatal(err)
		}
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}

	refusal := start()
	if got := admin.ParseTermination(messageAfter(refusal)).DataRefused; !strings.Contains(got, "PG_VERSION") {
		t.Errorf("DataRefused after the error %v = %q, want it to name the foreign file", refusal, got)
	}

	other := start("--tls-dir=" + t.TempDir())
	if got := messageAfter(other); other == nil || got != "" {
		t.Errorf("without certificates: error = %v and message = %q, want an error and no message", other, got)
	}

	missing := filepath.Join(t.TempDir(), "termination-log")
	if err := reportRefusedData(missing, refusal); err != nil {
		t.Errorf("outside a Pod: error = %v, want nil", err)
	}
	if _, err := os.Stat(missing); err == nil {
		t.Error("outside a Pod, the file was created")
	}
}
