package shell

import (
	"os/exec"
	"testing"
)

// TestQuote checks that quoted text is printable, and that a shell parses it back to the original bytes.
func TestQuote(t *testing.T) {
	for text, want := range map[string]string{
		"/shop/":       `/shop/`,
		"café $HOME":   `'café $HOME'`,
		"p/\xff1":      `$'p/\3771'`,
		"\x1b[2J\n":    `$'\033[2J\012'`,
		"\x80'\\$HOME": `$'\200\047\134$HOME'`,
	} {
		word := Quote(text)
		if word != want {
			t.Errorf("Quote(%q) = %q, want %q", text, word, want)
		}

		got, err := exec.CommandContext(t.Context(), "bash", "-c", "printf %s "+word).Output()
		if err != nil {
			t.Errorf("run bash with %q: %v", word, err)
		} else if string(got) != text {
			t.Errorf("bash parses %q as %q, want %q", word, got, text)
		}
	}
}
