package main

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const stepsHeading = "### Upgrade steps"

// stepStart matches the beginning of a list item or a table row.
var stepStart = regexp.MustCompile(`^(- |\d+\. |\| )`)

// upgradeSteps returns the list items and table rows that stand directly under stepsHeading, in the sections above that
// of the last release. Steps under any other heading, such as those for earlier builds, excuse no change.
func upgradeSteps(changelog, lastVersion string) (steps []string, err error) {
	unreleased, _, found := strings.Cut(changelog, "\n## "+lastVersion+"\n")
	if !found {
		return nil, fmt.Errorf("CHANGELOG.md has no heading \"## %s\" for the last release in %s",
			lastVersion, releasesFile)
	}

	underHeading, inStep := false, false
	for line := range strings.SplitSeq(unreleased, "\n") {
		switch {
		case strings.HasPrefix(line, "#"):
			underHeading = line == stepsHeading
			inStep = false
		case underHeading && stepStart.MatchString(line):
			steps = append(steps, line)
			inStep = true
		case inStep && strings.HasPrefix(line, " "):
			steps[len(steps)-1] += line
		case line != "":
			inStep = false
		}
	}
	return steps, nil
}

// isNamedIn reports whether a step has the item's name and its owner, each as a code span of its own.
func (i item) isNamedIn(step string) bool {
	step = strings.Join(strings.Fields(step), " ")
	has := func(name string) bool { return strings.Contains(step, "`"+name+"`") }
	return has(i.name) && (i.owner == "" || has(i.owner))
}

// requireSteps returns an error that lists the changes for which there is no step.
func requireSteps(changes []change, steps []string, lastVersion string) error {
	var missing strings.Builder
	for _, c := range changes {
		if !slices.ContainsFunc(steps, c.isNamedIn) {
			fmt.Fprintf(&missing, "  %s %s\n", c.item, c.what)
		}
	}
	if missing.Len() == 0 {
		return nil
	}

	return errors.New("These changes can break programs that work with release " + lastVersion + ":\n" +
		missing.String() +
		"Undo each change, or add a list item under \"" + stepsHeading + "\" in the unreleased version's section of\n" +
		"CHANGELOG.md. The item must contain the names in backquotes as shown above, and tell users what to do.")
}
