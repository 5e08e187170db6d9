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

// chartValues returns the table for a values.yaml. It fails if a value has no comment.
func chartValues(file string) (string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	var document yaml.Node
	if err := yaml.Unmarshal(text, &document); err != nil {
		return "", fmt.Errorf("%s: %w", file, err)
	}

	p := &page{}
	p.table("Value", "Default", "Description")
	if err := p.values("", document.Content[0]); err != nil {
		return "", fmt.Errorf("%s: %w", file, err)
	}
	return p.String(), nil
}

// values adds the rows for a mapping. A value without comments inside, such as a securityContext, gets a single row.
func (p *page) values(prefix string, mapping *yaml.Node) error {
	for pair := range slices.Chunk(mapping.Content, 2) {
		key, value := pair[0], pair[1]
		name := prefix + key.Value
		description := commentText(key.HeadComment)

		if value.Kind == yaml.MappingNode && hasComments(value) {
			if description != "" {
				p.row(code(name), "", description)
			}
			if err := p.values(name+".", value); err != nil {
				return err
			}
			continue
		}

		if description == "" {
			return fmt.Errorf("add a comment above the value %s", name)
		}
		preset, err := asJSON(value)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if len(value.Content) > 0 { // too wide for the column of defaults
			p.row(code(name), "", description+" Default: "+code(preset))
		} else {
			p.row(code(name), code(preset), description)
		}
	}
	return nil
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
