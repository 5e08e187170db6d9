package main

import (
	"bytes"
	"strings"
	"testing"

	"raftsman.dev/node/nodetest"
)

// After a disaster, the signing key may be all that was saved. It must verify its own backups, and no others.
func TestSigningKeyAloneVerifiesBackups(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	signingKey, _ := nodetest.NewSigningKey(t)
	otherKey, _ := nodetest.NewSigningKey(t)
	location := t.TempDir()

	run := func(line string) (string, error) {
		var out bytes.Buffer
		cmd := newRootCommand()
		cmd.SetOut(&out)
		cmd.SetErr(&out)
		cmd.SetArgs(strings.Fields(line))
		err := cmd.ExecuteContext(nodetest.Context(t))
		return out.String(), err
	}

	_, err := run("backup create --name=nightly --to=" + location + " --signing-key=" + signingKey +
		" --endpoints=" + cluster.Member("a").ClientAddress())
	nodetest.NoError(t, err)

	restore := "restore --name=a --initial-advertise-peer-urls=http://localhost:1 --data-dir=" + t.TempDir()
	for command, want := range map[string]string{
		"backup list":   "nightly",
		"backup verify": "nightly",
		restore:         "all signatures are verified",
	} {
		command += " --from=" + location + " --public-key="
		if out, err := run(command + otherKey); err == nil {
			t.Errorf("%s with another key: no error, want one; output:\n%s", command, out)
		}
		if out, err := run(command + signingKey); err != nil || !strings.Contains(out, want) {
			t.Errorf("%s with its key: error = %v, want none, and %q in the output:\n%s", command, err, want, out)
		}
	}
}
