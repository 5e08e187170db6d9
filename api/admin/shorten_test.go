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
	// The key is the middle of each text, and the value is whether the texts fit unshortened. The result has ten texts,
	// so each may take about 400 bytes.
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

		text, err := result.Encode()
		if err != nil {
			t.Fatal(err)
		}
		if len(text) > maxResultBytes {
			t.Fatalf("encoded size = %d bytes, want at most %d", len(text), maxResultBytes)
		}

		var got JobResult
		if err := json.Unmarshal(text, &got); err != nil {
			t.Fatal(err)
		}

		for _, s := range slices.Concat(got.Warnings, got.Unused, []string{got.Error, got.Pruning}) {
			if !strings.HasPrefix(s, "it has failed") || !strings.HasSuffix(s, "do this") {
				t.Errorf("%.20q: text = %q, want it to keep both ends", quoted, s)
			}
			if strings.ContainsRune(s, utf8.RuneError) {
				t.Errorf("%.20q: text = %q, want no broken characters", quoted, s)
			}
			if unchanged := s == message; unchanged != whole {
				t.Errorf("%.20q: text unchanged = %v, want %v", quoted, unchanged, whole)
			}
		}
	}
}
