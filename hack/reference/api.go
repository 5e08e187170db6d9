package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"sigs.k8s.io/yaml"
)

const apiIntroduction = `# Custom resources

<!-- Written by hack/reference: change the types in api/v1beta1, and run make generate. -->

The fields of raftsman.dev/v1beta1: [RaftCluster](#raftcluster) · [RaftBackup](#raftbackup) ·
[RaftBackupSchedule](#raftbackupschedule). [Conditions and reasons](conditions.md) have their own page.

A duration has the units ms, s, m and h, such as 90s or 720h. A quantity is a number with Kubernetes' suffixes, such as
20Gi. A field whose name ends with Name refers to an object in the same namespace.
`

// crd has the parts of a CustomResourceDefinition that the page shows.
type crd struct {
	Spec struct {
		Names    struct{ Kind string }
		Versions []struct {
			Schema struct{ OpenAPIV3Schema schema }
		}
	}
}

// schema describes a field.
type schema struct {
	Type        string
	Format      string
	Pattern     string
	Description string
	Default     json.RawMessage
	Enum        []string
	Minimum     *int64
	Maximum     *int64
	Required    []string
	Properties  map[string]schema
	Items       *schema
	// AdditionalProperties describes the values of a map.
	AdditionalProperties *schema
	IsQuantity           bool                       `json:"x-kubernetes-int-or-string"`
	Rules                []struct{ Message string } `json:"x-kubernetes-validations"`
}

// kubernetesTypes are the types of Kubernetes itself, by the end of their path. The page leaves out their fields.
var kubernetesTypes = map[string]string{
	"odTemplate.spec":       "PodSpec",
	"serviceTemplate.spec":  "ServiceSpec",
	".resources":            "ResourceRequirements",
	".conditions":           "list of Condition",
	"networkPolicy.clients": "list of NetworkPolicyPeer",
	"networkPolicy.metrics": "list of NetworkPolicyPeer",
}

// apiPage is docs/reference/api.md. It lists the fields of a type once, and refers to that place afterwards.
type apiPage struct {
	page
	listed []listedType
	kind   string
}

// listedType is a place at which the page has listed the fields of a type.
type listedType struct {
	kind, path string
	fields     map[string]schema
}

// apiReference returns docs/reference/api.md for the CRDs in a directory.
func apiReference(dir string) (string, error) {
	p := &apiPage{}
	p.WriteString(apiIntroduction)

	for _, plural := range []string{"raftclusters", "raftbackups", "raftbackupschedules"} {
		text, err := os.ReadFile(filepath.Join(dir, "raftsman.dev_"+plural+".yaml"))
		if err != nil {
			return "", err
		}
		var c crd
		if err := yaml.Unmarshal(text, &c); err != nil {
			return "", fmt.Errorf("%s: %w", plural, err)
		}
		p.resource(c.Spec.Names.Kind, c.Spec.Versions[0].Schema.OpenAPIV3Schema)
	}
	return p.String(), nil
}

// resource adds the spec and the status of a kind.
func (p *apiPage) resource(kind string, root schema) {
	p.kind = kind
	p.paragraph("## " + kind)
	p.paragraph(root.Description)

	for _, part := range []string{"spec", "status"} {
		p.paragraph(fmt.Sprintf("### %s %s", kind, part))
		p.paragraph(root.Properties[part].Description)
		p.table("field", "type", "default", "description")
		p.fields(part, root.Properties[part])
	}
}

// fields adds a row for each field of an object, followed by the rows of its own fields.
func (p *apiPage) fields(path string, object schema) {
	p.listed = append(p.listed, listedType{kind: p.kind, path: path, fields: object.Properties})

	for _, name := range slices.Sorted(maps.Keys(object.Properties)) {
		field, below := object.Properties[name], path+"."+name
		known := p.knownType(below, field)

		preset := defaultOf(field)
		if slices.Contains(object.Required, name) {
			preset = "required"
		}
		p.row(code(below), cmp.Or(known, typeOf(field)), preset, describe(field))

		switch {
		case known != "":
		case field.Items != nil:
			p.fields(below+"[]", *field.Items)
		default:
			p.fields(below, field)
		}
	}
}

// knownType returns the type of a field whose own fields need not be listed; empty for any other.
func (p *apiPage) knownType(path string, field schema) string {
	for end, name := range kubernetesTypes {
		if strings.HasSuffix(path, end) {
			return name
		}
	}

	for _, earlier := range p.listed {
		if len(field.Properties) > 1 && reflect.DeepEqual(field.Properties, earlier.fields) {
			return fmt.Sprintf("as %s of %s", code(earlier.path), earlier.kind)
		}
	}
	return ""
}

func typeOf(s schema) string {
	switch {
	case s.IsQuantity:
		return "quantity"
	case s.Items != nil:
		return "list of " + typeOf(*s.Items)
	case s.AdditionalProperties != nil:
		return "map of " + typeOf(*s.AdditionalProperties)
	case len(s.Enum) > 0:
		return code(s.Enum...)
	case strings.Contains(s.Pattern, "(ms|s|m|h)"):
		return "duration"
	case s.Format == "date-time":
		return "time"
	case s.Minimum != nil && s.Maximum != nil:
		return fmt.Sprintf("%s, %d to %d", s.Type, *s.Minimum, *s.Maximum)
	}
	return s.Type
}

func defaultOf(s schema) string {
	if s.Default == nil || s.Type == "object" {
		return ""
	}
	return code(strings.Trim(string(s.Default), `"`))
}

// describe returns the comment of a field, and the messages of its validation rules.
func describe(s schema) string {
	text := s.Description
	for _, rule := range s.Rules {
		if rule.Message != "" {
			text += " *Rule: " + strings.ReplaceAll(rule.Message, "*", `\*`) + ".*"
		}
	}
	return text
}
