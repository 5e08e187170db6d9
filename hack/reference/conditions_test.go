package main

import (
	"os"
	"strings"
	"testing"

	api "raftsman.dev/api/v1beta1"
)

// Every reason of the API has a row in the table of reasons, and the docs show it as that row says.
func TestEveryReasonHasARow(t *testing.T) {
	t.Chdir("../..")
	words, err := readVocabulary()
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range words {
		if strings.HasPrefix(w.name, "Reason") && api.ClassOf(w.value) == api.ClassUnknown {
			t.Errorf("%s has no class: add it to the table in api/v1beta1/reasons.go", w.name)
		}
	}

	docs, err := os.ReadFile("docs/reference/conditions.md")
	if err != nil {
		t.Fatal(err)
	}
	want := newPage("Conditions and reasons")
	want.conditions(words)
	if string(docs) != want.String() {
		t.Error("docs/reference/conditions.md differs from the reasons of the API: run make generate")
	}
}
