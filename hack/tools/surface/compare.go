package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// item is something that a program can depend on. Its owner, if any, is a command, a resource, a chart or a package.
type item struct{ kind, owner, name string }

func (i item) String() string {
	if i.owner == "" {
		return fmt.Sprintf("the %s `%s`", i.kind, i.name)
	}
	return fmt.Sprintf("the %s `%s` of `%s`", i.kind, i.name, i.owner)
}

// parent returns the command of a flag, or the field that contains a field or an enum value.
func (i item) parent() item {
	if i.kind == "flag" {
		return item{kind: "command", name: i.owner}
	}

	path := i.name[:max(0, strings.LastIndex(i.name, "."))]
	if i.kind == "enum value" {
		i.kind = "field"
		path, _, _ = strings.Cut(i.name, "=")
	}
	i.name = strings.TrimSuffix(path, "[]")
	return i
}

// change is a difference from the last release that can break a program.
type change struct {
	item
	// what continues a sentence that begins with the item, such as "was removed".
	what string
}

// parseList returns the details of each item in a list.
func parseList(text string) (map[item]string, error) {
	items := map[item]string{}
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "#") {
			continue
		}

		columns := strings.SplitN(line, "|", 4)
		if len(columns) != 4 {
			return nil, fmt.Errorf("the line %q is not KIND | OWNER | NAME | DETAILS: run make generate", line)
		}
		for i := range columns {
			columns[i] = strings.TrimSpace(columns[i])
		}
		items[item{kind: columns[0], owner: columns[1], name: columns[2]}] = columns[3]
	}
	return items, nil
}

// compare returns the changes between two lists. Additions are not changes, except for a required field in an existing
// object, which invalidates manifests and stored objects. The removal of an item includes everything inside it.
func compare(releasedList, currentList string) (changes []change, err error) {
	released, err := parseList(releasedList)
	if err != nil {
		return nil, err
	}
	current, err := parseList(currentList)
	if err != nil {
		return nil, err
	}

	all := maps.Clone(released)
	maps.Copy(all, current)
	for i := range all {
		before, existed := released[i]
		now, exists := current[i]
		_, parentExisted := released[i.parent()]
		_, parentExists := current[i.parent()]
		parentRemoved := parentExisted && !parentExists
		isRequired := i.kind == "field" && strings.HasSuffix(now, "; required")

		switch {
		case !exists && !parentRemoved:
			changes = append(changes, change{i, "was removed"})
		case existed && exists && before != now:
			changes = append(changes, change{i, fmt.Sprintf("changed from [%s] to [%s]", before, now)})
		case !existed && parentExisted && isRequired:
			changes = append(changes, change{i, "is new and required"})
		}
	}

	slices.SortFunc(changes, func(a, b change) int { return cmp.Compare(a.String(), b.String()) })
	return changes, nil
}
