package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	syntax "go.yaml.in/yaml/v3"
	"sigs.k8s.io/yaml"
)

// The configuration file is read with etcd's YAML library, which changes or drops some of the text without an error.
// This file finds those places in the file's syntax tree:
//
//	name: 01                          is the name 1
//	a key appears twice               the first value is dropped
//	the first line alone is indented  all other lines are dropped, as is everything after a second ---

// checkWriting returns an error if the settings differ from what the file appears to say.
func (e environment) checkWriting(content []byte) error {
	var errs []error
	documents := syntax.NewDecoder(bytes.NewReader(content))
	for first := true; ; first = false {
		var document syntax.Node
		err := documents.Decode(&document)

		switch {
		case errors.Is(err, io.EOF):
			return errors.Join(errs...)
		case err != nil:
			return fmt.Errorf("--config-file %s: give all top-level keys the same indentation: %w", e.file, err)
		case first:
			errs = append(errs, e.checkNode("", document.Content[0]))
		case document.Content[0].Tag != "!!null":
			return fmt.Errorf("--config-file %s has a second YAML document: remove the --- in line %d, "+
				"or the settings after it", e.file, document.Line)
		}
	}
}

// checkNode checks the value of a key, which is "" for the whole file.
func (e environment) checkNode(key string, node *syntax.Node) error {
	switch node.Kind {
	case syntax.AliasNode:
		return e.checkNode(key, node.Alias)
	case syntax.MappingNode:
		return e.checkSection(key, node)
	case syntax.ScalarNode:
		return e.checkText(key, node)
	default:
		var errs []error
		for _, item := range node.Content {
			errs = append(errs, e.checkNode(key, item))
		}
		return errors.Join(errs...)
	}
}

func (e environment) checkSection(section string, node *syntax.Node) error {
	var errs []error
	seen := map[string]bool{}
	for pair := range slices.Chunk(node.Content, 2) {
		name := pair[0].Value
		key := strings.TrimPrefix(section+"."+strings.ToLower(name), ".")
		if name == "<<" { // it merges another section into this one
			key = section
		} else if seen[name] {
			e.ignore("the earlier "+key+" in "+e.file, "as in etcd, only the last value counts: remove the others")
		}

		seen[name] = true
		errs = append(errs, e.checkNode(key, pair[1]))
	}
	return errors.Join(errs...)
}

// checkText rejects a name or a path that YAML converts to a number or a boolean with another spelling. Neither reading
// is safe: with `data-dir: 01`, a member that has run before has its data in 1, and would start empty in 01.
func (e environment) checkText(key string, node *syntax.Node) error {
	f := e.flagOfKey(key)
	isQuoted := node.Style != 0
	if f == nil || f.Hidden || isQuoted {
		return nil
	}

	isText := hasWord("string names", f.Value.Type()) && f.Name != "auto-compaction-retention"
	if !isText {
		return nil
	}

	// Let the library convert the value to text.
	var read string
	isUnchanged := yaml.Unmarshal([]byte(node.Value), &read) != nil || read == node.Value || read == ""
	if isUnchanged {
		return nil
	}
	return fmt.Errorf("%[1]s in %[2]s is %[3]s, which YAML reads as %[4]s: write '%[3]s', "+
		"or '%[4]s' if the member has already run with this file", key, e.file, node.Value, read)
}
