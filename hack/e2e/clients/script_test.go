package clients

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// step is one command of a script with its additional lines; see doc.go.
type step struct {
	line    int
	command string
	fails   bool
	acts    []act
	takes   []taking
	sorted  bool
	differs string
	ours    []string // Raftsman's output, if it differs
}

// act is an action while a command runs.
type act struct {
	kind byte // '<', '?' or '+'
	text string
}

// taking is a variable that is set from a command's output.
type taking struct {
	name string
	from *regexp.Regexp
}

// waits reports whether the command runs until it is interrupted.
func (s *step) waits() bool {
	for _, a := range s.acts {
		if a.kind == '?' {
			return true
		}
	}
	return false
}

// parseScript parses a script.
func parseScript(text string) ([]*step, error) {
	var all []*step
	lines := bufio.NewScanner(strings.NewReader(text))
	for n := 1; lines.Scan(); n++ {
		line := lines.Text()
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}

		mark, rest, _ := strings.Cut(line, " ")
		if len(mark) != 1 || !strings.Contains("<?+=~|", mark) {
			s := &step{line: n, command: line}
			if mark == "!" {
				s.command, s.fails = rest, true
			}
			all = append(all, s)
			continue
		}

		if len(all) == 0 {
			return nil, fmt.Errorf("line %d has no command before it", n)
		}
		if err := all[len(all)-1].more(mark[0], rest); err != nil {
			return nil, fmt.Errorf("line %d: %w", n, err)
		}
	}

	return all, lines.Err()
}

// more parses an additional line of a command.
func (s *step) more(mark byte, rest string) error {
	switch mark {
	case '<', '?', '+':
		s.acts = append(s.acts, act{mark, rest})
	case '|':
		s.ours = append(s.ours, rest)
	case '=':
		name, pattern, _ := strings.Cut(rest, " ")
		from, err := regexp.Compile(pattern)
		if err == nil && from.NumSubexp() != 1 {
			err = errors.New("the pattern needs exactly one group")
		}
		if err != nil {
			return err
		}
		s.takes = append(s.takes, taking{name, from})
	case '~':
		what, name, _ := strings.Cut(rest, " ")
		switch {
		case what == "sorted" && name == "":
			s.sorted = true
		case what == "differs" && name != "":
			s.differs = name
		default:
			return fmt.Errorf("want \"sorted\" or \"differs NAME\", got %q", rest)
		}
	}
	return nil
}

// words splits a command as a shell does: '…' is literal, "…" can contain Go's escapes.
func words(text string) ([]string, error) {
	var all []string
	for text = strings.TrimLeft(text, " "); text != ""; text = strings.TrimLeft(text, " ") {
		word := ""
		for text != "" && text[0] != ' ' {
			part, rest, err := quoted(text)
			if err != nil {
				return nil, err
			}
			word, text = word+part, rest
		}
		all = append(all, word)
	}
	return all, nil
}

// quoted returns the next part of a word and the remaining text.
func quoted(text string) (part, rest string, err error) {
	switch text[0] {
	case '\'':
		part, rest, ok := strings.Cut(text[1:], "'")
		if !ok {
			return "", "", fmt.Errorf("missing closing quote: %s", text)
		}
		return part, rest, nil
	case '"':
		prefix, err := strconv.QuotedPrefix(text)
		if err != nil {
			return "", "", fmt.Errorf("missing closing quote: %s", text)
		}
		part, err = strconv.Unquote(prefix)
		return part, text[len(prefix):], err
	}
	if i := strings.IndexAny(text, ` '"`); i >= 0 {
		return text[:i], text[i:], nil
	}
	return text, "", nil
}

// permitted returns the names of the permitted differences, which are the sections of differences.md.
func permitted() (map[string]bool, error) {
	text, err := os.ReadFile("../../../docs/reference/differences.md")
	if err != nil {
		return nil, err
	}
	names := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		if name, ok := strings.CutPrefix(line, "### "); ok {
			names[strings.TrimSpace(name)] = true
		}
	}
	return names, nil
}

// TestScriptReads checks quotes, variables and the additional lines of a command.
func TestScriptReads(t *testing.T) {
	steps, err := parseScript("# words\n! put 'a b' \"c\\td\"e ''\n< x\n? y z\n+ get k\n= L lease (.+) granted\n~ " +
		"sorted\n\nget k\n~ differs some-name\n| ours\n")
	if err != nil || len(steps) != 2 {
		t.Fatalf("%v: %d steps", err, len(steps))
	}

	s := steps[0]
	if !s.fails || !s.sorted || !s.waits() || len(s.acts) != 3 || s.acts[1] != (act{'?', "y z"}) ||
		s.takes[0].name != "L" || s.line != 2 {
		t.Errorf("%+v", s)
	}

	all, err := words(s.command)
	if want := []string{"put", "a b", "c\tde", ""}; err != nil || strings.Join(all, "|") != strings.Join(want, "|") {
		t.Errorf("%q: %v", all, err)
	}
	if o := steps[1]; o.differs != "some-name" || len(o.ours) != 1 || o.fails || o.waits() {
		t.Errorf("%+v", o)
	}

	for _, bad := range []string{"< alone", "get k\n~ perhaps", "get k\n= L none", "get k\n= L ("} {
		if _, err := parseScript(bad); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}

	for _, bad := range []string{"put 'a", `put "a`} {
		if _, err := words(bad); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}
