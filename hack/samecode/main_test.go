package main

import (
	"strings"
	"testing"
)

func TestOnlyCommentsAndLayoutMayDiffer(t *testing.T) {
	const source = `//go:build linux

package p

// T is a type.
// +kubebuilder:object:root=true
type T struct {
	a int // the count
}

var url = "http://example"
`

	for _, c := range []struct {
		name     string
		from, to string
		want     bool
	}{
		{"reworded comment", "is a type.", "holds\n// a count.", true},
		{"deleted comment", " // the count", "", true},
		{"alignment", "a int", "a   int", true},
		{"renamed field", "a int", "b int", false},
		{"field turned into a comment", "a int", "// a int", false},
		{"string that looks like a comment", "//example", "//other", false},
		{"build constraint", "linux", "darwin", false},
		{"marker", "root=true", "root=false", false},
	} {
		changed := strings.Replace(source, c.from, c.to, 1)
		if got := sameCode(source, changed); got != c.want {
			t.Errorf("%s: sameCode = %v, want %v", c.name, got, c.want)
		}
	}
}
