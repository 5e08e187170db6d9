package revert

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"raftsman.dev/node/shell"
)

// hints holds the follow-up commands that revert suggests to the user. They repeat the user's connection flags, so that
// they reach the same cluster. They omit --yes, so that the user reviews the new plan. For example, with R for `kubectl
// raft revert demo`, and the connection flag --context:
//
//	user        R --context c --prefix /a --to-revision 7 --deleted-only --yes
//	resume      R --context c --prefix /a --deleted-only
//	base        R --context c --prefix /a
//	fromCopy    kubectl raft clone demo COPY --context c --to-revision 7
//	            R --context c --prefix /a --deleted-only --from COPY
type hints struct {
	resume  string // repeats this revert; the caller appends --to-revision, and may append --keep-after
	base    string // has only the connection flags and the selection
	connect string // has only the connection flags
	// fromCopy is the multi-line advice for reverting to a revision that has been compacted. It ends with a command.
	fromCopy string
	// ifCompacted is the advice for undoing compacted changes, before the user has specified a state.
	ifCompacted string
}

// neverRepeated lists the flags that no hint repeats.
var neverRepeated = []string{"yes", "keep-after", "since-revision", "limit", "show-keys", "show-value", "output"}

// newHints builds the hints from the flags that the user set on cmd. toTime is the value of --to-time.
func newHints(cmd *cobra.Command, cluster Cluster, toTime time.Time) hints {
	// Each flag is copied to the commands for which it makes sense. clone creates a restored copy of the cluster, and
	// copyFlags are added to base for the revert from that copy.
	resume := append([]string{cmd.CommandPath()}, cluster.Args...)
	base := slices.Clone(resume)
	connect := slices.Clone(resume)
	clone := slices.Concat([]string{cmd.Root().CommandPath(), "clone"}, cluster.Args, []string{"COPY"})
	var copyFlags []string

	cmd.Flags().Visit(func(f *pflag.Flag) {
		words := flagWords(f)
		switch {
		case slices.Contains(neverRepeated, f.Name):
		case f.Name == "to-time", f.Name == "to-revision": // the caller appends the revision that it has found
		case f.Name == "namespace": // already in cluster.Args
		case strings.HasPrefix(f.Name, "from"): // the copy to revert to
			resume = append(resume, words...)
		case f.Name == "deleted-only", f.Name == "dry-run": // how to revert
			resume = append(resume, words...)
			copyFlags = append(copyFlags, words...)
		case slices.Contains(selectionFlags, f.Name):
			resume = append(resume, words...)
			base = append(base, words...)
		default: // a connection flag
			resume = append(resume, words...)
			base = append(base, words...)
			connect = append(connect, words...)
			clone = append(clone, words...)
		}
	})

	state := "--to-time TIME"
	if f := cmd.Flags().Lookup("to-revision"); f.Changed {
		state = "--to-revision " + f.Value.String()
	}
	if !toTime.IsZero() {
		state = "--to-time " + toTime.UTC().Format(time.RFC3339)
	}

	if cluster.Restore == nil { // there is no archive
		state = "--backup BACKUP"
	}

	revert := strings.Join(slices.Concat(base, copyFlags), " ")
	fromCopy := fmt.Sprintf("restore a copy of the cluster, and revert from the copy:\n  %s %s\n  %s --from COPY",
		strings.Join(clone, " "), state, revert)
	if len(cluster.Args) == 0 { // without the operator, no single command creates a running copy
		fromCopy = "restore a backup as a second cluster (see docs/guides/undo.md), and revert from that copy:\n  " +
			revert + " --from COPY_URL"
	}

	h := hints{resume: strings.Join(resume, " "), base: strings.Join(base, " "), fromCopy: fromCopy}
	h.connect = strings.Join(connect, " ")
	h.ifCompacted = fromCopy
	if cluster.Restore != nil {
		h.ifCompacted = "set --to-time to a time before the mistake. The command then reads the archive:\n  " +
			revert + " --to-time TIME"
	}
	return h
}

// flagWords returns the shell words that set the flag to its current value. It replaces kubectl credentials with a
// placeholder.
func flagWords(f *pflag.Flag) (words []string) {
	name := "--" + f.Name
	if list, ok := f.Value.(pflag.SliceValue); ok {
		for _, value := range list.GetSlice() {
			words = append(words, name, shell.Quote(value))
		}
		return words
	}

	switch {
	case f.Name == "token", f.Name == "password":
		return []string{name, strings.ToUpper(f.Name)}
	case f.Value.Type() == "bool":
		return []string{strings.TrimSuffix(name+"="+f.Value.String(), "=true")} // --flag, or --flag=false
	}
	return []string{name, shell.Quote(f.Value.String())}
}
