package revert

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// The suggested commands must keep the connection flags, quote values for the shell, hide the token, and omit --yes and
// --keep-after.
func TestHints(t *testing.T) {
	var o Options
	cmd := &cobra.Command{Use: "revert"}
	root := &cobra.Command{Use: "raft"}
	root.AddCommand(cmd)
	for _, name := range []string{"context", "from", "namespace", "token"} {
		cmd.Flags().String(name, "", "")
	}
	o.Register(cmd)

	line := "-y --context prod --namespace shop --token secret --prefix it's --from copy --deleted-only" +
		" --keep-after 7 --show-keys --show-value k"
	if err := cmd.ParseFlags(strings.Fields(line)); err != nil {
		t.Fatal(err)
	}

	// resume repeats the whole revert. base has only the connection flags and the prefix. fromCopy is the advice for a
	// revision that has been compacted.
	want := hints{
		resume: `raft revert -n shop db --context prod --deleted-only --from copy --prefix 'it'\''s' --token TOKEN`,
		base:   `raft revert -n shop db --context prod --prefix 'it'\''s' --token TOKEN`,
		fromCopy: `restore a copy of the cluster, and revert from the copy:
  raft clone -n shop db COPY --context prod --token TOKEN --backup BACKUP
  raft revert -n shop db --context prod --prefix 'it'\''s' --token TOKEN --deleted-only --from COPY`,
	}
	want.connect = "raft revert -n shop db --context prod --token TOKEN"
	want.ifCompacted = want.fromCopy
	if got := newHints(cmd, Cluster{Args: []string{"-n", "shop", "db"}}, o.toTime); got != want {
		t.Errorf("newHints = %+v, want %+v", got, want)
	}
}
