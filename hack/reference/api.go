package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"text/template"

	"sigs.k8s.io/yaml"
)

// templateDir has the text and the examples of the pages. A template asks for the table of a group of fields like this:
//
//	{{ spec "RaftCluster" "replicas" "image" }}
const templateDir = "hack/reference/pages"

const templateNotice = "<!-- Written by hack/reference: change " + templateDir +
	" or the source of a table, and run make generate. -->"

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
	IsQuantity           bool                    `json:"x-kubernetes-int-or-string"`
	Rules                []struct{ Rule string } `json:"x-kubernetes-validations"`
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

// sharedTypes occur in several places. Their fields are listed at one path of a spec, and the other places link to it.
var sharedTypes = []struct{ kind, path, link string }{
	{"RaftCluster", "backup.target", "[backup.target](api.md#backups)"},
	{"RaftCluster", "backup.encryption", "[backup.encryption](api.md#backups)"},
	{"RaftCluster", "commonMetadata", "[commonMetadata](api.md#customize-services-jobs-and-labels)"},
	{"RaftBackup", "", "[RaftBackup](api-backups.md#raftbackup)"},
}

// bookkeeping are the objects in which the operator keeps notes for itself. The page leaves out their fields.
var bookkeeping = []string{
	"status.members[].lastKnownState",
	"status.operation",
	"status.requestedRestore",
	"status.rollout",
}

// readKinds returns the schemas of the CRDs in a directory, by kind.
func readKinds(dir string) (map[string]schema, error) {
	files, err := filepath.Glob(filepath.Join(dir, "*.yaml"))
	if err != nil {
		return nil, err
	}

	kinds := map[string]schema{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		var c crd
		if err := yaml.Unmarshal(text, &c); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		kinds[c.Spec.Names.Kind] = c.Spec.Versions[0].Schema.OpenAPIV3Schema
	}
	return kinds, nil
}

// fillTemplates returns the pages of templateDir by file name. It fails unless each field is in exactly one group.
func fillTemplates(kinds map[string]schema) (map[string]string, error) {
	spec := &fieldTables{kinds: kinds, part: "spec", groups: map[fieldName]int{}}
	status := &fieldTables{kinds: kinds, part: "status", groups: map[fieldName]int{}}
	templates, err := template.New("").Funcs(template.FuncMap{
		"notice": func() string { return templateNotice },
		"spec":   spec.group,
		"status": status.group,
		"values": chartValues,
	}).ParseGlob(templateDir + "/*.tmpl")
	if err != nil {
		return nil, err
	}

	pages := map[string]string{}
	for _, t := range templates.Templates() {
		var text strings.Builder
		if err := t.Execute(&text, nil); err != nil {
			return nil, err
		}
		pages[strings.TrimSuffix(t.Name(), ".tmpl")] = text.String()
	}
	return pages, errors.Join(spec.checkGroups(), status.checkGroups())
}

// fieldTables writes the tables for one part of the resources: spec or status.
type fieldTables struct {
	kinds map[string]schema
	part  string
	// groups counts the tables in which each top-level field has appeared.
	groups map[fieldName]int
}

type fieldName struct{ kind, name string }

// group returns the table of some top-level fields, in the given order, with all fields below them.
func (f *fieldTables) group(kind string, names ...string) (string, error) {
	object := f.kinds[kind].Properties[f.part]
	p := &page{}
	p.table("Field", "Type", "Description")

	for _, name := range names {
		if _, ok := object.Properties[name]; !ok {
			return "", fmt.Errorf("%s has no field %s.%s", kind, f.part, name)
		}
		f.groups[fieldName{kind, name}]++
		f.addRows(p, object, "", name)
	}
	return p.String(), nil
}

func (f *fieldTables) checkGroups() error {
	var problems []error
	for kind, root := range f.kinds {
		for name := range root.Properties[f.part].Properties {
			if n := f.groups[fieldName{kind, name}]; n != 1 {
				problems = append(problems, fmt.Errorf("%s %s.%s is in %d groups: name it once in %s",
					kind, f.part, name, n, templateDir))
			}
		}
	}
	return errors.Join(problems...)
}

// addRows adds the row for a field of an object, followed by the rows of its own fields.
func (f *fieldTables) addRows(p *page, object schema, prefix, name string) {
	field, path := object.Properties[name], prefix+name
	known := f.knownType(path, field)

	details := cmp.Or(known, typeOf(field)) + boundsOf(field) + defaultOf(field)
	if f.part == "spec" && slices.Contains(object.Required, name) {
		details += "; **required**"
	}
	p.row(code(path), details, withoutName(name, field.Description))
	if known != "" || slices.Contains(bookkeeping, f.part+"."+path) {
		return
	}

	if field.Items != nil {
		field = *field.Items
		path += "[]"
	}
	for _, child := range fieldOrder(field) {
		if !f.repeatsRestore(path, child) {
			f.addRows(p, field, path+".", child)
		}
	}
}

// repeatsRestore reports whether a field of the object at path is one that status.restoreInPlace has from
// status.restore. The page lists it only there.
func (f *fieldTables) repeatsRestore(path, name string) bool {
	_, inRestore := f.kinds["RaftCluster"].Properties["status"].Properties["restore"].Properties[name]
	return f.part == "status" && path == "restoreInPlace" && inRestore
}

// withoutName turns "Leader is the name of..." into "The name of...", because the row already names the field.
func withoutName(name, description string) string {
	opening := regexp.MustCompile(`(?s)^(\w+) (?:is|are) ((?:the|a|how|when|true|further)\s.*)`)
	m := opening.FindStringSubmatch(description)
	if m == nil || !strings.EqualFold(m[1], name) {
		return description
	}
	return strings.ToUpper(m[2][:1]) + m[2][1:]
}

// fieldOrder returns the names of an object's fields: required fields, then plain values, then nested objects.
func fieldOrder(object schema) []string {
	var required, plain, nested []string
	for _, name := range slices.Sorted(maps.Keys(object.Properties)) {
		switch {
		case slices.Contains(object.Required, name):
			required = append(required, name)
		case len(object.Properties[name].Properties) == 0:
			plain = append(plain, name)
		default:
			nested = append(nested, name)
		}
	}
	return slices.Concat(required, plain, nested)
}

// knownType returns the type of a field whose own fields need not be listed; empty for any other.
func (f *fieldTables) knownType(path string, field schema) string {
	for end, name := range kubernetesTypes {
		if strings.HasSuffix("."+path, end) {
			return name
		}
	}

	switch path { // the CRD has no room for the descriptions of their fields
	case "restoreInPlace.request":
		return "as [spec.restoreInPlace](api.md#restore-in-place)"
	case "restoreInPlace.from":
		return "as [backup.target](api.md#backups)"
	}

	for _, shared := range sharedTypes {
		listed := f.kinds[shared.kind].Properties["spec"]
		for name := range strings.FieldsFuncSeq(shared.path, func(r rune) bool { return r == '.' }) {
			listed = listed.Properties[name]
		}
		if path != shared.path && reflect.DeepEqual(field.Properties, listed.Properties) {
			return "as " + shared.link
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
	}
	return s.Type
}

func defaultOf(s schema) string {
	if s.Default == nil || s.Type == "object" {
		return ""
	}
	return "; default " + code(strings.Trim(string(s.Default), `"`))
}

// rangeRules match the validation rules that bound a duration or a quantity. OpenAPI has bounds only for numbers.
var rangeRules = []*regexp.Regexp{
	regexp.MustCompile(`^duration\(self\) >= duration\('(\w+)'\) && duration\(self\) <= duration\('(\w+)'\)`),
	regexp.MustCompile(`^!\S+isLessThan\(quantity\('(\w+)'\)\) && !\S+isGreaterThan\(quantity\('(\w+)'\)\)`),
}

// boundsOf returns the range of a field, such as ", 1s to 1h"; empty if it has none.
func boundsOf(s schema) string {
	if s.Minimum != nil && s.Maximum != nil {
		return fmt.Sprintf(", %d to %d", *s.Minimum, *s.Maximum)
	}

	for _, validation := range s.Rules {
		for _, pattern := range rangeRules {
			if m := pattern.FindStringSubmatch(validation.Rule); m != nil {
				return fmt.Sprintf(", %s to %s", m[1], m[2])
			}
		}
	}
	return ""
}
