package main

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// commandFlags lists the flags of a command and of its subcommands, as their help prints them.
func (p *page) commandFlags(binary string, command []string) error {
	name := strings.Join(append([]string{filepath.Base(binary)}, command...), " ")
	cmd := exec.Command(binary, append(slices.Clone(command), "--help")...)
	cmd.Env = []string{} // some defaults come from the environment
	help, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("%s --help: %w", name, err)
	}

	if flags := parseFlags(helpSections(string(help), "Flags:")); len(flags) > 0 {
		p.paragraph("## " + name)
		p.table("flag", "value", "description")
		for _, f := range flags {
			p.row(code(f.name), f.value, f.description)
		}
	}

	for line := range strings.Lines(helpSections(string(help), "Commands:")) {
		sub := strings.Fields(line)[0]
		if sub == "help" || sub == "completion" {
			continue
		}
		if err := p.commandFlags(binary, append(slices.Clone(command), sub)); err != nil {
			return err
		}
	}
	return nil
}

// helpSections returns the lines of all sections of a help text whose titles have a suffix.
func helpSections(help, suffix string) (lines string) {
	for section := range strings.SplitSeq(help, "\n\n") {
		if title, body, _ := strings.Cut(section, "\n"); strings.HasSuffix(title, suffix) {
			lines += strings.TrimRight(body, "\n") + "\n"
		}
	}
	return lines
}

type flag struct{ name, value, description string }

// parseFlags parses the list of flags in a help text, and omits those that every program has.
func parseFlags(section string) (flags []flag) {
	first := regexp.MustCompile(`^ {2,6}(?:-\w, )?(--[\w-]+)(?: (\S+))? {2,}(.*)`)
	for line := range strings.Lines(section) {
		if m := first.FindStringSubmatch(line); m != nil {
			flags = append(flags, flag{m[1], m[2], m[3]})
		} else if len(flags) > 0 {
			flags[len(flags)-1].description += " " + line
		}
	}
	return slices.DeleteFunc(flags, func(f flag) bool { return f.name == "--help" || f.name == "--version" })
}
