package clients

import (
	"os/exec"
	"testing"
)

// python is the interpreter that has Debian's packages.
const python = "/usr/bin/python3"

// needPython installs etcd3gw if it is missing.
func needPython(t *testing.T) {
	install := python + " -c 'import etcd3gw' || " +
		"{ apt-get update -qq && apt-get install -y -qq --no-install-recommends python3-etcd3gw; }"
	if out, err := exec.CommandContext(t.Context(), "sh", "-c", install).CombinedOutput(); err != nil {
		t.Fatalf("install the package python3-etcd3gw: %v\n%s", err, out)
	}
}

// TestPythonWatch: etcd3gw receives events of all sizes. The result on etcd is only reported, because it depends on
// the client's version: 2.0 fails at a chunk that has only a newline.
func TestPythonWatch(t *testing.T) {
	p := need(t, etcd)
	needPython(t)
	t.Parallel()

	for _, g := range both(t, p) {
		cmd := exec.CommandContext(t.Context(), python, "testdata/python/large_events.py", g.members[0].Client)
		out, err := cmd.CombinedOutput()
		say("clients: Python: large events on %s: failed=%v", g.system, err != nil)
		if err != nil && g.system == raftsman {
			t.Errorf("watch large events with Python: %v\n%s", err, out)
		}
	}
}
