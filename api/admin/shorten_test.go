package admin

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// TestResultKeepsItsRemedies checks that an encoded JobResult always fits into a termination message, and that each
// text keeps its beginning and its end, which holds the remedy. Texts that fit must not be shortened.
func TestResultKeepsItsRemedies(t *testing.T) {
	for quoted, whole := range map[string]bool{
		strings.Repeat("x", 350):  true,
		strings.Repeat("x", 5000): false,
		strings.Repeat("ä", 2000): false,
		strings.Repeat("<", 2000): false, // six bytes each in JSON
	} {
		message := "it has failed: " + quoted + ": do this"
		result := JobResult{
			Error:    message,
			Pruning:  message,
			Warnings: slices.Repeat([]string{message}, 3),
			Unused:   slices.Repeat([]string{message}, 5),
		}

		var got JobResult
		text, err := result.Encode()
		if err != nil || len(text) > maxResultBytes || json.Unmarshal(text, &got) != nil {
			t.Fatalf("%d bytes: %v", len(text), err)
		}

		for _, s := range slices.Concat(got.Warnings, got.Unused, []string{got.Error, got.Pruning}) {
			hasEnds := strings.HasPrefix(s, "it has failed") && strings.HasSuffix(s, "do this")
			if !hasEnds || strings.ContainsRune(s, utf8.RuneError) || (s == message) != whole {
				t.Errorf("%.20q has become %q", quoted, s)
			}
		}
	}
}
