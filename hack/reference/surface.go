package main

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// list holds the lines of the list that hack/tools/surface compares with that of the last release. Its package comment
// defines the format. The details leave out descriptions, so that rewording one is not a change.
type list []string

func (l *list) add(kind, owner, name string, details ...string) {
	details = slices.DeleteFunc(details, func(detail string) bool { return detail == "" })
	line := strings.Join([]string{kind, owner, name, strings.Join(details, "; ")}, " | ")
	*l = append(*l, strings.Join(strings.Fields(line), " ")+"\n")
}

// surface returns the sorted list of the names that users' programs depend on.
func (p product) surface() string {
	var l list
	for _, commands := range p.commands {
		for _, c := range commands {
			l.command(c)
		}
	}

	for kind, root := range p.kinds {
		for _, part := range []string{"spec", "status"} {
			l.add("field", kind, part, "object", constraints(root, part))
			l.fields(&fieldTables{kinds: p.kinds, part: part}, kind, root.Properties[part], "")
		}
	}

	for _, w := range p.words {
		switch {
		case strings.HasPrefix(w.name, "Condition"):
			l.add("condition", "", w.value)
		case strings.HasPrefix(w.name, "Reason"):
			l.add("reason", "", w.value)
		}
	}

	for _, m := range slices.Concat(p.memberMetrics, p.operatorMetrics) {
		l.add("metric", "", m.Name, string(m.Type), strings.Join(slices.Sorted(slices.Values(m.Labels)), ", "))
	}

	for chart, values := range p.charts {
		for _, v := range values {
			if v.preset != "" {
				l.add("chart value", chart, v.name, "default "+v.preset)
			}
		}
	}

	slices.Sort(l)
	return strings.Join(slices.Compact(l), "")
}

func (l *list) command(c command) {
	name := strings.Replace(c.name, "kubectl-raft", "kubectl raft", 1)
	l.add("command", "", name)

	for _, f := range c.flags {
		l.add("flag", name, f.name, cmp.Or(f.value, "bool"), flagDefault(f.description))
		if f.shorthand != "" {
			l.add("flag", name, f.shorthand, "short for "+f.name)
		}
	}
}

// defaultValues matches a default that is a plain value, and the values in a default that is explained in words: quoted
// text, flags, "none", and anything with a digit.
var defaultValues = regexp.MustCompile(`^ [^\s)]+|"[^"]*"|--[\w-]+|\bnone\b|[^\s(]*\d[^\s)]*`)

// flagDefault returns the default in a flag's description, without the words that explain it. For example,
// "(default: none; 127.0.0.1:2381 with --managed)" becomes "default none 127.0.0.1:2381 --managed".
func flagDefault(description string) string {
	_, text, found := strings.Cut(description, "(default")
	if !found {
		return ""
	}

	words := []string{"default"}
	for _, value := range defaultValues.FindAllString(text, -1) {
		words = append(words, strings.Trim(value, " ,;"))
	}
	return strings.Join(words, " ")
}

// markdownLink matches a link, and captures its text.
var markdownLink = regexp.MustCompile(`\[(.*)]\(.*\)`)

// enumValues matches the values in the type of a field.
var enumValues = regexp.MustCompile("`.*`")

// fields adds all fields below an object. Unlike the pages, it includes the operator's bookkeeping, because stored
// objects must stay valid. Each value of an enum has its own line, so that a further value is an addition.
func (l *list) fields(f *fieldTables, kind string, object schema, prefix string) {
	for _, name := range slices.Sorted(maps.Keys(object.Properties)) {
		field, path := object.Properties[name], prefix+name
		known := markdownLink.ReplaceAllString(f.knownType(path, field), "$1")
		typeName := enumValues.ReplaceAllString(typeOf(field), "enum")
		l.add("field", kind, f.part+"."+path, cmp.Or(known, typeName)+boundsOf(field), constraints(object, name))
		if known != "" {
			continue
		}

		if element := cmp.Or(field.Items, field.AdditionalProperties); element != nil {
			field = *element
			path += "[]"
		}
		for _, value := range field.Enum {
			l.add("enum value", kind, f.part+"."+path+"="+value)
		}
		l.fields(f, kind, field, path+".")
	}
}

// constraints returns the default of an object's field, and whether the field is required.
func constraints(object schema, name string) string {
	var parts []string
	if preset := object.Properties[name].Default; preset != nil {
		parts = append(parts, "default "+string(preset))
	}
	if slices.Contains(object.Required, name) {
		parts = append(parts, "required")
	}
	return strings.Join(parts, "; ")
}
