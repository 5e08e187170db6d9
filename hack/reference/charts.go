package main

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// chartValue is a documented entry of a values.yaml.
type chartValue struct {
	name        string
	description string
	// preset is the default as JSON. It is empty for a mapping whose entries are documented separately.
	preset string
	// isNested is set if the default is a list or a mapping with entries.
	isNested bool
}

// chartValues returns the table for a values.yaml.
func chartValues(file string) (string, error) {
	values, err := readChartValues(file)
	if err != nil {
		return "", err
	}

	p := &page{}
	p.table("Value", "Default", "Description")
	for _, v := range values {
		switch {
		case v.preset == "":
			p.row(code(v.name), "", v.description)
		case v.isNested: // too wide for the column of defaults
			p.row(code(v.name), "", v.description+" Default: "+code(v.preset))
		default:
			p.row(code(v.name), code(v.preset), v.description)
		}
	}
	return p.String(), nil
}

// readChartValues returns the entries of a values.yaml. It fails if a value has no comment.
func readChartValues(file string) ([]chartValue, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	var document yaml.Node
	if err := yaml.Unmarshal(text, &document); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}

	values, err := valuesOf("", document.Content[0])
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return values, nil
}

// valuesOf returns the entries of a mapping. A value without comments inside, such as a securityContext, is one entry.
func valuesOf(prefix string, mapping *yaml.Node) (values []chartValue, err error) {
	for pair := range slices.Chunk(mapping.Content, 2) {
		key, value := pair[0], pair[1]
		v := chartValue{name: prefix + key.Value, description: commentText(key.HeadComment)}

		if value.Kind == yaml.MappingNode && hasComments(value) {
			if v.description != "" {
				values = append(values, v)
			}
			below, err := valuesOf(v.name+".", value)
			if err != nil {
				return nil, err
			}
			values = append(values, below...)
			continue
		}

		if v.description == "" {
			return nil, fmt.Errorf("add a comment above the value %s", v.name)
		}
		if v.preset, err = asJSON(value); err != nil {
			return nil, fmt.Errorf("%s: %w", v.name, err)
		}
		v.isNested = len(value.Content) > 0
		values = append(values, v)
	}
	return values, nil
}

func hasComments(node *yaml.Node) bool {
	return node.HeadComment != "" || slices.ContainsFunc(node.Content, hasComments)
}

// commentText turns a comment into Markdown, in which the stars of a cron schedule would be emphasis.
func commentText(comment string) string {
	text := regexp.MustCompile(`(?m)^#`).ReplaceAllString(comment, "")
	return strings.ReplaceAll(text, "*", `\*`)
}

// asJSON returns a value with white space between its parts, so that it can wrap in a table.
func asJSON(node *yaml.Node) (string, error) {
	var value any
	if err := node.Decode(&value); err != nil {
		return "", err
	}

	text, err := json.MarshalIndent(value, "", "")
	return string(text), err
}
