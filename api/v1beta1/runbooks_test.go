package v1beta1

import (
	"os"
	"strings"
	"testing"
)

// TestRunbooksExist: the operator names only runbooks of this list, and a test of the plugin compares its own with it.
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
