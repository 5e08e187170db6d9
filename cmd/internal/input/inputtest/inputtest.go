// Package inputtest checks that all flags of a program follow the rules of package input.
package inputtest

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"raftsman.dev/cmd/internal/help"
)

// Program describes the flags of a program. An entry of a list is either a flag, as in "--prefix", or a flag of one
// command, as in "node --name".
type Program struct {
	// NewRoot returns a new root command.
	NewRoot func() *cobra.Command
	// Samples has valid values by flag name or by type. All other flags get the value 1.
	Samples map[string]string
	// MayBeEmpty lists the flags that accept an empty value. All other flags must reject it.
	MayBeEmpty []string
	// Verbatim lists the flags that must keep their value exactly, even if it is empty.
	Verbatim []string
}

// samples has a valid value for each type that does not accept 1. pflag's own durations and times reject these values,
// so the check finds a flag that was declared without package input.
var samples = map[string]string{"duration": "1d", "time": "2027-01-05 09:00 UTC", "stringToString": "a=b"}

// Check gives every flag of every command an empty value, a blank value, and a value with surrounding spaces.
func (p Program) Check(t *testing.T) {
	// A list flag accumulates its values, so the clean values go to a second instance of the program.
	references := help.All(p.NewRoot())

	for i, cmd := range help.All(p.NewRoot()) {
		visit := func(f *pflag.Flag) {
			t.Run(cmd.CommandPath()+" --"+f.Name, func(t *testing.T) { p.checkFlag(t, cmd, references[i], f) })
		}
		cmd.LocalFlags().VisitAll(visit)
		cmd.InheritedFlags().VisitAll(visit)
	}
}

func (p Program) checkFlag(t *testing.T, cmd, reference *cobra.Command, f *pflag.Flag) {
	isIn := func(list []string) bool {
		return slices.Contains(list, "--"+f.Name) || slices.Contains(list, cmd.Name()+" --"+f.Name)
	}
	parse := func(cmd *cobra.Command, text string) (string, error) {
		err := cmd.ParseFlags([]string{"--" + f.Name + "=" + text})
		return cmd.Flags().Lookup(f.Name).Value.String(), err
	}

	sample := cmp.Or(p.Samples[f.Name], p.Samples[f.Value.Type()], samples[f.Value.Type()], "1")
	if strings.Contains(f.Name, "bytes") {
		sample = "1MiB"
	}
	padded := " \t" + sample + " \r\n"

	if isIn(p.Verbatim) {
		for _, text := range []string{"", " ", padded} {
			got, err := parse(cmd, text)
			if list, isList := cmd.Flags().Lookup(f.Name).Value.(pflag.SliceValue); isList && err == nil {
				got = list.GetSlice()[len(list.GetSlice())-1]
			}
			if err != nil || got != text {
				t.Errorf("%q becomes %q with the error %v, want it unchanged", text, got, err)
			}
		}
		return
	}

	for _, text := range []string{"", " "} {
		_, err := parse(cmd, text)
		isRejected := err != nil && strings.Contains(err.Error(), "must not be empty")
		switch {
		case isIn(p.MayBeEmpty) && err != nil:
			t.Errorf("%q: error = %v, want nil", text, err)
		case !isIn(p.MayBeEmpty) && !isRejected:
			t.Errorf("%q: error = %v, want one that says that the value must not be empty", text, err)
		}
	}

	want, err := parse(reference, sample)
	if err != nil {
		t.Fatalf("%q: error = %v: declare the flag with input.Duration, input.Time or input.Bytes, "+
			"or add a valid value to Samples", sample, err)
	}
	if got, err := parse(cmd, padded); err != nil || got != want {
		t.Errorf("%q becomes %q with the error %v, want %q", padded, got, err, want)
	}
}
