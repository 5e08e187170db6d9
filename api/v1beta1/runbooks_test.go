package v1beta1

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// TestRunbooksExist checks that the runbooks that the operator refers to are exactly those in the docs, and that each
// has a mitigation. A test of the kubectl plugin checks the plugin's references against the same list.
func TestRunbooksExist(t *testing.T) {
	page, err := os.ReadFile("../../docs/guides/runbooks.md")
	if err != nil {
		t.Fatal(err)
	}

	_, chapter, _ := strings.Cut(string(page), "\n## Reasons in the status\n")
	chapter, _, _ = strings.Cut(chapter, "\n## ")
	var documented []string
	for _, section := range strings.Split(chapter, "\n### ")[1:] {
		name, text, _ := strings.Cut(section, "\n")
		documented = append(documented, name)
		if !strings.Contains(text, "**Mitigation.**") {
			t.Errorf("the section %s of docs/guides/runbooks.md has no mitigation", name)
		}
	}

	slices.Sort(documented)
	if !slices.Equal(documented, Runbooks()) {
		t.Errorf("docs/guides/runbooks.md has the runbooks\n%q, want\n%q", documented, Runbooks())
	}
}
