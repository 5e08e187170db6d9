// Package ownership finds out which field manager changed an object that the operator applies, from
// metadata.managedFields.
//
// An object is up to date if the operator applied it from the current spec, still owns every field that it applied, and
// no other field manager owns further fields of the object's spec. Values are not compared.
//
// This separates the changes that the operator tolerates from those that it reverts. For each field, the API server
// records the manager that wrote it last, and it does so before it runs admission. Changes that defaulting, admission
// webhooks or policies make to the operator's own write are therefore recorded under the operator's name or under none:
// they stay, and the operator does not apply the object again and again. An edit, for example by kubectl patch, is
// recorded under the editor's name: the operator takes ownership of the field and resets or removes it. Outside the
// spec, for example in labels and annotations, others may add what they like. In the spec of a Service they may also
// set the fields that load balancer controllers allocate.
package ownership

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
	"sigs.k8s.io/structured-merge-diff/v6/value"
)

// edits returns the fields of the spec in a set that others may not add. They may add those that controllers allocate
// for a Service, for example kube-vip the address of a load balancer: if the operator reverted them, the controllers
// would write them again and again.
func edits(set *fieldpath.Set) *fieldpath.Set {
	allocated := fieldpath.NewSet(fieldpath.MakePathOrDie("spec", "loadBalancerIP"),
		fieldpath.MakePathOrDie("spec", "loadBalancerClass"))
	return set.FilterIncludeMatches(fieldpath.MakePrefixMatcherOrDie("spec")).RecursiveDifference(allocated)
}

// Change is a field that another manager has changed.
type Change struct {
	// Manager is empty for a field that no manager owns.
	Manager string
	Field   string
}

// String returns the change as a sentence; empty for none.
func (c Change) String() string {
	switch {
	case c.Field == "":
		return ""
	case c.Manager == "":
		return "an unknown manager has changed or removed " + c.Field
	}
	return c.Manager + " has changed " + c.Field
}

// Edit returns the first field of an object that another manager has changed; the zero value for none. want is what
// owner applies, as unstructured content. It returns an error if managedFields cannot be decoded.
func Edit(o metav1.Object, want map[string]any, owner string) (Change, error) {
	own, others, err := split(o.GetManagedFields(), owner)
	if err != nil {
		return Change{}, err
	}

	for _, e := range others {
		if at := beyond(edits(e.set), own.set); at != "" {
			return Change{Manager: e.entry.Manager, Field: at}, nil
		}
	}

	at := lacks(own.set, want, "")
	if at == "" {
		return Change{}, nil
	}

	field := strings.TrimPrefix(at, ".")
	for _, e := range others {
		if lacks(own.set.Union(e.set), want, "") != at { // it has taken over a label or an annotation
			return Change{Manager: e.entry.Manager, Field: field}, nil
		}
	}
	return Change{Field: field}, nil
}

// Reclaim transfers the fields of the spec that other managers own to owner. The next apply by owner then removes those
// that it does not set. changed is false if there is nothing to transfer. It returns an error if managedFields cannot
// be decoded or encoded.
func Reclaim(o metav1.Object, owner string) (entries []metav1.ManagedFieldsEntry, changed bool, err error) {
	own, others, err := split(o.GetManagedFields(), owner)
	if err != nil {
		return nil, false, err
	}

	for i, e := range others {
		theirs := edits(e.set)
		changed = changed || beyond(theirs, own.set) != ""
		own.set = own.set.Union(theirs)
		others[i].set = e.set.Difference(theirs)
	}
	if !changed {
		return nil, false, nil
	}

	for _, e := range append(others, own) {
		if e.set.Empty() {
			continue
		}
		text, err := e.set.ToJSON()
		if err != nil {
			return nil, false, fmt.Errorf("encode the fields of %s: %w", e.entry.Manager, err)
		}
		e.entry.FieldsV1 = &metav1.FieldsV1{}
		e.entry.FieldsV1.SetRawBytes(text)
		entries = append(entries, e.entry)
	}
	return entries, true, nil
}

// share is the set of fields that one manager owns.
type share struct {
	entry metav1.ManagedFieldsEntry
	set   *fieldpath.Set
}

// split separates the owner's share from the shares of others. The owner's share has all fields that it wrote, whether
// by server-side apply or by a patch.
func split(entries []metav1.ManagedFieldsEntry, owner string) (own share, others []share, err error) {
	own.entry = metav1.ManagedFieldsEntry{
		Manager:    owner,
		Operation:  metav1.ManagedFieldsOperationApply,
		FieldsType: "FieldsV1",
	}

	own.set = fieldpath.NewSet()
	for _, e := range entries {
		if e.FieldsV1 == nil {
			continue
		}

		set := fieldpath.NewSet()
		if err := set.FromJSON(bytes.NewReader(e.FieldsV1.GetRawBytes())); err != nil {
			return own, nil, fmt.Errorf("decode the fields of %s: %w", e.Manager, err)
		}

		own.entry.APIVersion = e.APIVersion
		if e.Manager == owner {
			own.set = own.set.Union(set)
		} else {
			others = append(others, share{e, set})
		}
	}

	return own, others, nil
}

// beyond returns the path of the first field in theirs that ours does not contain; empty for none. A set also contains
// the parents of its fields.
func beyond(theirs, ours *fieldpath.Set) string {
	known := fieldpath.NewSet()
	for path := range ours.All() {
		for n := range path {
			known.Insert(path[:n+1])
		}
	}
	first, _, _ := strings.Cut(theirs.Leaves().Difference(known).String(), "\n")
	return strings.TrimPrefix(strings.ReplaceAll(first, `"`, ""), ".")
}

// lacks returns the path of the first desired field that a set does not contain; empty for none. It skips the fields
// that managedFields do not cover.
func lacks(set *fieldpath.Set, want any, path string) string {
	uncovered := []string{".apiVersion", ".kind", ".metadata.name", ".metadata.namespace", ".status"}
	switch w := want.(type) {
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(w)) {
			if w[key] == nil || slices.Contains(uncovered, path+"."+key) {
				continue
			}
			named := func(e fieldpath.PathElement) bool { return e.FieldName != nil && *e.FieldName == key }
			if at := lacksElement(set, named, w[key], path+"."+key); at != "" {
				return at
			}
		}
	case []any:
		for i, item := range w {
			identified := func(e fieldpath.PathElement) bool { return identifies(e, item) }
			if at := lacksElement(set, identified, item, fmt.Sprintf("%s[%d]", path, i)); at != "" {
				return at
			}
		}
	}
	return ""
}

// lacksElement returns the path of the first desired field in or below an element that a set does not contain. An
// element with nothing below it in the set covers the whole value, because the API server treats it as atomic.
func lacksElement(set *fieldpath.Set, is func(fieldpath.PathElement) bool, want any, path string) string {
	var below *fieldpath.Set
	find := func(e fieldpath.PathElement) {
		if is(e) {
			below = set.WithPrefix(e)
		}
	}

	set.Members.Iterate(find)
	set.Children.Iterate(find)
	switch {
	case below == nil:
		return path
	case below.Empty():
		return ""
	}

	return lacks(below, want, path)
}

// identifies reports whether a path element has the value or the keys of a list element. A key that the list element
// does not set has its default value and matches.
func identifies(e fieldpath.PathElement, item any) bool {
	if e.Value != nil {
		return value.Equals(*e.Value, value.NewValueInterface(item))
	}
	has, ok := item.(map[string]any)
	if !ok || e.Key == nil {
		return false
	}
	return !slices.ContainsFunc(*e.Key, func(key value.Field) bool {
		v, set := has[key.Name]
		return set && !value.Equals(key.Value, value.NewValueInterface(v))
	})
}
