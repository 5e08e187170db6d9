package v1beta1

import (
	"os"
	"strings"
	"testing"
)

// TestRunbooksExist checks that every runbook that the operator refers to has a section with a mitigation in the docs.
// A test of the kubectl plugin checks the plugin's references against the same list.
func TestRunbooksExist(t *testing.T) {
	page, err := os.ReadFile("../../docs/guides/runbooks.md")
	if err != nil {
		t.Fatal(err)
	}

	for _, name := range Runbooks() {
		_, rest, found := strings.Cut(string(page), "\n### "+name+"\n")
		section, _, _ := strings.Cut(rest, "\n### ")
		if !found || !strings.Contains(section, "**Mitigation.**") {
			t.Errorf("docs/guides/runbooks.md has no section %s with a mitigation", name)
		}
	}
}
