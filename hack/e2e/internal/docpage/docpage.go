// Package docpage reads the commands of a documentation page, so that tests run exactly what users are told to run.
package docpage

import (
	"os"
	"strings"
)

// Scripts returns the text of the code blocks of a Markdown file, by the heading of their section.
func Scripts(path string) (map[string]string, error) {
	text, err := os.ReadFile(path)
	scripts := map[string]string{}
	heading := ""
	inBlock := false

	for line := range strings.Lines(string(text)) {
		switch {
		case strings.HasPrefix(strings.TrimSpace(line), "```"):
			inBlock = !inBlock
		case inBlock:
			scripts[heading] += line
		case strings.HasPrefix(line, "#"):
			heading = strings.Trim(line, "# \n")
		}
	}

	return scripts, err
}

// Commands is Scripts with single commands. A command is one line, or several that a backslash joins. Sections with
// kubectl are left out: the end-to-end tests run them as scripts.
func Commands(path string) (map[string][]string, error) {
	scripts, err := Scripts(path)
	commands := map[string][]string{}
	for heading, script := range scripts {
		for line := range strings.Lines(strings.ReplaceAll(script, "\\\n", "")) {
			if line = strings.TrimSpace(line); line != "" && !strings.Contains(script, "kubectl") {
				commands[heading] = append(commands[heading], line)
			}
		}
	}
	return commands, err
}
