package main

import (
	"path/filepath"
	"strings"
	"testing"

	"raftsman.dev/node/nodetest"
)

// A name must not reach the terminal with its control characters, but data must reach a pipe unchanged.
func TestNamesAreEscapedButDataIsNot(t *testing.T) {
	const name, escaped = "a\x1b[2J", `a\u001b[2J`
	endpoint := nodetest.StartCluster(t, nil, name).Member(name).ClientAddress()
	run := func(args ...string) string {
		cmd := etcdProcess(t, "")
		cmd.Args = append(cmd.Args, args...)
		out, _ := cmd.CombinedOutput() // the output shows whether the command has failed
		return string(out)
	}

	for _, args := range [][]string{
		{"status", "--endpoints", endpoint},
		{"certs", "--dir", filepath.Join(t.TempDir(), name)},
		{"get", "key", "--endpoints", endpoint, "--cacert", name},
	} {
		if out := run(args...); strings.Contains(out, name) || !strings.Contains(out, escaped) {
			t.Errorf("%q prints %q, want the name as %s", args, out, escaped)
		}
	}

	const key, value = " k\x1b ", " \x1b\xff\r\n"
	run("put", key, value, "--endpoints", endpoint)
	if out, want := run("get", key, "--endpoints", endpoint), key+"\n"+value+"\n"; out != want {
		t.Errorf("get prints %q, want %q", out, want)
	}
}
