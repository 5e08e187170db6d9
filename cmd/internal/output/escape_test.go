package output_test

import (
	"encoding/json"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/output"
)

// escapedCommand returns a command whose output and error output are escaped, and then written to out.
func escapedCommand(out io.Writer) *cobra.Command {
	cmd := &cobra.Command{}
	cmd.SetOut(out)
	cmd.SetErr(out)
	output.EscapeOutput(cmd)
	return cmd
}

// The result must not depend on how a text is split into writes.
func TestControlCharactersAreEscaped(t *testing.T) {
	const text = "a\x1b[2J\r\a\x7f\u009b\x9b\tä└─\ufffd\n"
	const want = `a\u001b[2J\u000d\u0007\u007f\u009b\x9b` + "\tä└─\ufffd\n"

	for split := range len(text) {
		var out strings.Builder
		cmd := escapedCommand(&out)
		for _, w := range []io.Writer{cmd.OutOrStdout(), cmd.ErrOrStderr()} {
			_, _ = io.WriteString(w, text[:split])
			_, _ = io.WriteString(w, text[split:])
		}
		if out.String() != want+want {
			t.Errorf("split at byte %d: output = %q, want twice %q", split, &out, want)
		}
	}
}

func TestErrorsAreEscaped(t *testing.T) {
	var out strings.Builder
	output.Finish(&out, "p", errors.New("a\x1b[2J\n  b"))
	if want := "p: a\\u001b[2J\n  b\n"; out.String() != want {
		t.Errorf("output = %q, want %q", &out, want)
	}
}

func TestEscapedJSONKeepsItsMeaning(t *testing.T) {
	const name = "a\x1b\x7f\u009b\n"
	var out strings.Builder
	format := output.JSON
	if err := format.Write(escapedCommand(&out).OutOrStdout(), name, nil); err != nil {
		t.Fatal(err)
	}

	var got string
	if err := json.Unmarshal([]byte(out.String()), &got); err != nil || got != name {
		t.Errorf("%s decodes to %q with the error %v, want %q", &out, got, err, name)
	}
}
