package version

import (
	"fmt"
	"strings"
	"testing"
)

// TestParse checks valid and invalid versions. An expected version of 0 means that Parse must fail.
func TestParse(t *testing.T) {
	for text, want := range map[string]Version{
		"0.2":   First,
		"1.10":  0x01_0a,
		"":      0,
		"0.1":   0,
		"0.3.0": 0,
		"v0.3":  0,
		"0.256": 0,
		"0.03":  0,
	} {
		if got, err := Parse(text); got != want || (err == nil) != (want != 0) {
			t.Errorf("Parse(%q) = %v (error %v), want %v", text, got, err, want)
		}
	}
}

func TestCheckNamesTheRelease(t *testing.T) {
	r := Range{Lowest: First, Highest: 0x00_09}
	if err := r.Check(0x00_09); err != nil {
		t.Errorf("Check of the highest supported version = %v, want nil", err)
	}

	err := fmt.Errorf("open: %w", r.Check(0x01_00))
	if !IsUnsupported(err) {
		t.Errorf("IsUnsupported(%v) = false, want true", err)
	}
	if want := "only 0.2 to 0.9: run Raftsman 1.0"; !strings.HasSuffix(err.Error(), want) {
		t.Errorf("error = %q, want the suffix %q", err, want)
	}
}
