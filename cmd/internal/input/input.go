// Package input applies the same rules to the values of all flags, in all programs:
//
//   - Spaces around a value, and around the elements of a list, are removed.
//   - An empty value is an error. It usually comes from an unset variable in a script, and would otherwise select the
//     default: `restore --time "$UNSET"` would restore the latest state.
//   - So is a value that looks like a flag. In `--schedule $UNSET --recipient=KEY`, it would drop the encryption.
//   - So is a path that begins with ~/. Shells do not expand it in `--to=~/backups`, which would create a directory ~.
//   - A number with leading zeros is decimal.
//
// A new flag follows these rules automatically. Verbatim and AllowEmpty declare the exceptions.
//
// Durations, times and sizes have more spellings than pflag knows. Declare such flags with Duration, Time and Bytes.
package input

import (
	"errors"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"raftsman.dev/node/config/list"
)

// The keys of the flag annotations in which this package stores the exceptions.
const (
	verbatimKey   = "verbatim"
	allowEmptyKey = "allow empty" // lists the boolean flags that must be true
)

var (
	errEmpty   = errors.New("it must not be empty: specify a value, or remove the flag")
	errMissing = errors.New("it looks like another flag: specify the missing value, or remove the flag")
	errTilde   = errors.New("the shell has not expanded the ~: write $HOME instead")
)

// Verbatim exempts flags from all rules, because their values are data, such as a key prefix. Call it before Install.
func Verbatim(flags *pflag.FlagSet, names ...string) { annotate(flags, names, verbatimKey) }

// AllowEmpty lets flags have an empty value.
func AllowEmpty(flags *pflag.FlagSet, names ...string) { annotate(flags, names, allowEmptyKey) }

// AllowEmptyAfter lets flags have an empty value if the boolean flag condition precedes them on the command line.
func AllowEmptyAfter(flags *pflag.FlagSet, condition string, names ...string) {
	annotate(flags, names, allowEmptyKey, condition)
}

func annotate(flags *pflag.FlagSet, names []string, key string, values ...string) {
	for _, name := range names {
		_ = flags.SetAnnotation(name, key, values) // fails only for an unknown flag
	}
}

// Install applies the rules to the flags of cmd and of its subcommands. The rules cover every source of a value: the
// command line, and variables or files that are applied with FlagSet.Set. It may be called again after adding flags.
func Install(cmd *cobra.Command) {
	for _, flags := range []*pflag.FlagSet{cmd.Flags(), cmd.PersistentFlags()} {
		flags.VisitAll(func(f *pflag.Flag) { wrap(flags, f) })
	}
	for _, sub := range cmd.Commands() {
		Install(sub)
	}
}

func wrap(flags *pflag.FlagSet, f *pflag.Flag) {
	_, isVerbatim := f.Annotations[verbatimKey]
	_, isWrapped := f.Value.(wrapper)
	if isVerbatim || isWrapped {
		return
	}

	checked := &value{Value: f.Value, flag: f, flags: flags}
	f.Value = checked
	if elements, ok := checked.Value.(pflag.SliceValue); ok {
		f.Value = &sliceValue{value: checked, SliceValue: elements}
	}
}

// Unwrap returns the value with which a flag was registered. pflag formats the help by the type of that value.
func Unwrap(v pflag.Value) pflag.Value {
	if w, ok := v.(wrapper); ok {
		return w.unwrap()
	}
	return v
}

type wrapper interface{ unwrap() pflag.Value }

// value trims and checks a text before it passes the text to the flag's own value.
type value struct {
	pflag.Value
	flag  *pflag.Flag
	flags *pflag.FlagSet
}

// sliceValue is a value whose elements remain accessible.
type sliceValue struct {
	*value
	pflag.SliceValue
}

func (v *value) unwrap() pflag.Value { return v.Value }

func (v *value) Set(text string) error {
	if strings.HasPrefix(text, "--") {
		return errMissing
	}

	text = v.trim(text)
	if text == "" && !v.mayBeEmpty() {
		return errEmpty
	}
	if hasUnexpandedTilde(text) {
		return errTilde
	}
	return v.Value.Set(text)
}

// hasUnexpandedTilde reports whether text begins with ~/. If a directory ~ exists, etcd or an earlier release may have
// stored data there, so the path remains valid.
func hasUnexpandedTilde(text string) bool {
	if !strings.HasPrefix(text, "~/") {
		return false
	}

	_, err := os.Lstat("~")
	return err != nil
}

// trim removes the padding from a value: spaces, and the leading zeros of a number.
func (v *value) trim(text string) string {
	trimmed := strings.TrimSpace(text)

	switch v.Type() {
	case "string":
		// Keep the spaces in the name of an existing file. Otherwise, a member that etcd or an earlier release has run
		// with --data-dir "data " would start empty in another directory.
		if _, err := os.Lstat(text); err == nil {
			return text
		}
	case "stringSlice", "stringToString":
		return strings.Join(list.Split(text), ",")
	case "int", "int32", "int64", "uint", "uint32", "uint64":
		// pflag would read revision 0100 as the octal number 64.
		if number, err := strconv.ParseInt(trimmed, 10, 64); err == nil {
			return strconv.FormatInt(number, 10)
		}
	}
	return trimmed
}

func (v *value) mayBeEmpty() bool {
	conditions, allowed := v.flag.Annotations[allowEmptyKey]
	for _, name := range conditions {
		isTrue, _ := v.flags.GetBool(name)
		allowed = allowed && isTrue
	}
	return allowed
}
