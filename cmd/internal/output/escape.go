package output

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

// The output of a command contains names that other people chose: members, users, objects in a bucket, log lines. A
// control character in such a name could clear the screen or overwrite a warning, so all output is escaped in one
// place.

// EscapeOutput makes root and its subcommands escape all control characters in their output, except for newlines and
// tabs. The escapes are valid in JSON strings, so JSON output keeps its meaning.
func EscapeOutput(root *cobra.Command) {
	root.SetOut(&escaper{out: root.OutOrStdout()})
	root.SetErr(&escaper{out: root.ErrOrStderr()})
}

// Unescaped returns the writer behind a command's output, for another program that writes to it.
func Unescaped(w io.Writer) io.Writer {
	if e, ok := w.(*escaper); ok {
		return e.out
	}
	return w
}

// Data returns the writer for keys and values. They reach a file or a pipe unchanged, and are escaped only on a
// terminal.
func Data(w io.Writer) io.Writer {
	if file, ok := Unescaped(w).(*os.File); ok && term.IsTerminal(int(file.Fd())) {
		return w
	}
	return Unescaped(w)
}

// Cell escapes all control characters in the text of a table cell, including newlines and tabs.
func Cell(text string) string { return escape(text, "") }

// layout lists the control characters with which the commands arrange their own output.
const layout = "\n\t"

// escape replaces invalid UTF-8, and all control characters that are not in keep.
func escape(text, keep string) string {
	var escaped strings.Builder
	for text != "" {
		r, size := utf8.DecodeRuneInString(text)
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&escaped, `\x%02x`, text[0])
		case unicode.IsControl(r) && !strings.ContainsRune(keep, r):
			fmt.Fprintf(&escaped, `\u%04x`, r)
		default:
			escaped.WriteRune(r)
		}
		text = text[size:]
	}
	return escaped.String()
}

// escaper is a writer that escapes control characters. It is safe for concurrent use.
type escaper struct {
	out io.Writer

	mu      sync.Mutex
	partial string // the first bytes of a character that a buffered writer has split between two writes
}

func (e *escaper) Write(p []byte) (int, error) {
	e.mu.Lock()
	defer e.mu.Unlock()

	text := e.partial + string(p)
	end := 0
	for end < len(text) && utf8.FullRuneInString(text[end:]) {
		_, size := utf8.DecodeRuneInString(text[end:])
		end += size
	}
	e.partial = text[end:]

	if _, err := io.WriteString(e.out, escape(text[:end], layout)); err != nil {
		return 0, err
	}
	return len(p), nil
}
