package main

import (
	"strings"
	"testing"
)

func TestReadCommandsReportsPanic(t *testing.T) {
	// The error also repeats the command line. The quotes keep the expected text out of that.
	_, err := readCommands("/bin/sh", []string{"-c", "echo panic: flag re''defined >&2; exit 2"})
	if err == nil || !strings.Contains(err.Error(), "panic: flag redefined") {
		t.Errorf("got the error %v, want it to include the program's standard error", err)
	}
}
