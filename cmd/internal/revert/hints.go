package revert

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// hints are the command lines that a revert suggests. They repeat the user's connection flags, so that they reach the
// same cluster. They omit --yes, so that the user reviews the new plan.
type hints struct {
	resume string // lacks --keep-after
	undo   string // lacks --to-revision and --keep-after
}

func newHints(cmd *cobra.Command, cluster Cluster) hints {
	resume := append([]string{cmd.CommandPath()}, cluster.Args...)
	undo := slices.Clone(resume)

	cmd.Flags().Visit(func(f *pflag.Flag) {
		switch {
		case f.Name == "yes", f.Name == "keep-after":
		case f.Name == "namespace": // it is in cluster.Args
		case f.Name == "to-revision", f.Name == "deleted-only", strings.HasPrefix(f.Name, "from"):
			resume = append(resume, flagWords(f)...)
		default:
			resume = append(resume, flagWords(f)...)
			undo = append(undo, flagWords(f)...)
		}
	})
	return hints{resume: strings.Join(resume, " "), undo: strings.Join(undo, " ")}
}

// flagWords returns a flag as a user would type it, but with a placeholder for kubectl's credentials.
func flagWords(f *pflag.Flag) (words []string) {
	name := "--" + f.Name
	if list, ok := f.Value.(pflag.SliceValue); ok {
		for _, value := range list.GetSlice() {
			words = append(words, name, shellWord(value))
		}
		return words
	}

	switch {
	case f.Name == "token", f.Name == "password":
		return []string{name, strings.ToUpper(f.Name)}
	case f.Value.Type() == "bool":
		return []string{strings.TrimSuffix(name+"="+f.Value.String(), "=true")}
	}
	return []string{name, shellWord(f.Value.String())}
}

// shellWord quotes a text for a POSIX shell, if that is necessary.
func shellWord(text string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.,:/@"
	if text != "" && strings.Trim(text, plain) == "" {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
