package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestReadCommandsReportsPanic(t *testing.T) {
	// The error also repeats the command line. The quotes keep the expected text out of that.
	_, err := readCommands("/bin/sh", []string{"-c", "echo panic: flag re''defined >&2; exit 2"})
	if err == nil || !strings.Contains(err.Error(), "panic: flag redefined") {
		t.Errorf("got the error %v, want it to include the program's standard error", err)
	}
}

// The parser depends on the layout of pflag's help, which changes between its releases.
func TestFlagsOfEveryKindGetTheirOwnRow(t *testing.T) {
	set := pflag.NewFlagSet("", pflag.ContinueOnError)
	set.Int("count", 0, "a number")
	set.BoolP("force", "f", false, "a switch")

	want := []flag{{"", "--count", "int", "a number"}, {"-f", "--force", "", "a switch"}}
	if got := parseFlags(set.FlagUsages()); !slices.Equal(got, want) {
		t.Errorf("parseFlags = %q, want %q", got, want)
	}
}
