package main

import (
	"testing"

	"raftsman.dev/cmd/internal/input/inputtest"
)

func TestEveryFlagWithEmptyValueAndSpaces(t *testing.T) {
	inputtest.Program{
		NewRoot:    newRootCommand,
		Samples:    map[string]string{"common-metadata": "{}", "pod-monitor-relabelings": `[{"action":"drop"}]`},
		MayBeEmpty: []string{"--member-image-pull-secrets"},
	}.Check(t)
}
