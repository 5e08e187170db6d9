// Package ownership detects manual edits of the objects that the operator manages with server-side apply. It uses
// metadata.managedFields to find out which field manager changed which field.
//
// An object is up to date if the operator applied it from the current spec, still owns every field that it applied, and
// no other field manager owns additional fields in the object's spec. Field values are not compared.
//
// This definition separates the changes that the operator tolerates from the changes that it reverts. For each field,
// the API server records the manager that wrote it last, and it does so before it runs admission. Changes that
// defaulting, admission webhooks or policies make to the operator's own write are therefore recorded under the
// operator's name or under no name. These changes stay, and the operator does not apply the object in a loop. An edit,
// for example by kubectl patch, is recorded under the editor's name. The operator then takes ownership of the field,
// and resets or removes it.
//
// Outside the spec, for example in labels and annotations, other managers may add any field. In the spec of a Service
// they may also set the fields that load balancer controllers allocate.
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

// protectedFields returns the fields in set that other managers may not add: all spec fields, except those that
// controllers allocate for a Service. For example, kube-vip sets the load balancer address, and would set it again
// whenever the operator reverted it.
func protectedFields(set *fieldpath.Set) *fieldpath.Set {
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

// String describes the change in a sentence. It returns "" for the zero Change.
func (c Change) String() string {
	switch {
	case c.Field == "":
		return ""
	case c.Manager == "":
		return "an unknown manager has changed or removed " + c.Field
	}
	return c.Manager + " has changed " + c.Field
}

// Edit detects a manual edit of o, and changes nothing. It returns the first field that a manager other than owner has
// added, changed or removed, or the zero Change if there is none. want is the object that owner applies, as
// unstructured content. Edit returns an error if managedFields cannot be decoded.
func Edit(o metav1.Object, want map[string]any, owner string) (Change, error) {
	own, others, err := split(o.GetManagedFields(), owner)
	if err != nil {
		return Change{}, err
	}

	// Look for a spec field that another manager owns, because that manager has added or changed it.
	for _, e := range others {
		if extra := firstExtraField(protectedFields(e.set), own.set); extra != "" {
			return Change{Manager: e.entry.Manager, Field: extra}, nil
		}
	}

	// Look for a field that owner applies but no longer owns. It was removed, or it is a label or annotation that
	// another manager has changed.
	missing := firstMissingField(own.set, want, "")
	if missing == "" {
		return Change{}, nil
	}

	field := strings.TrimPrefix(missing, ".")
	for _, e := range others {
		if firstMissingField(own.set.Union(e.set), want, "") != missing {
			// Together with this manager's fields, the field is no longer missing, so this manager has taken it over.
			return Change{Manager: e.entry.Manager, Field: field}, nil
		}
	}
	return Change{Field: field}, nil
}

// Reclaim returns the managedFields of o with all spec fields of other managers transferred to owner. Once they are
// stored, the owner's next apply removes the transferred fields that it does not set. changed is false if there is
// nothing to transfer. Reclaim returns an error if managedFields cannot be decoded or encoded.
func Reclaim(o metav1.Object, owner string) (entries []metav1.ManagedFieldsEntry, changed bool, err error) {
	own, others, err := split(o.GetManagedFields(), owner)
	if err != nil {
		return nil, false, err
	}

	for i, e := range others {
		theirs := protectedFields(e.set)
		changed = changed || firstExtraField(theirs, own.set) != ""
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

// managerFields is the set of fields that one manager owns.
type managerFields struct {
	entry metav1.ManagedFieldsEntry
	set   *fieldpath.Set
}

// split decodes entries, and separates the owner's fields from the fields of other managers. The owner's set includes
// all fields that the owner wrote, whether by server-side apply or by a patch.
func split(entries []metav1.ManagedFieldsEntry, owner string) (own managerFields, others []managerFields, err error) {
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
			others = append(others, managerFields{e, set})
		}
	}

	return own, others, nil
}

// firstExtraField returns the path of the first field that is in theirs but not in ours, or "" if there is none. The
// parents of the fields in ours count as being in ours.
func firstExtraField(theirs, ours *fieldpath.Set) string {
	known := fieldpath.NewSet()
	for path := range ours.All() {
		for n := range path {
			known.Insert(path[:n+1])
		}
	}
	first, _, _ := strings.Cut(theirs.Leaves().Difference(known).String(), "\n")
	return strings.TrimPrefix(strings.ReplaceAll(first, `"`, ""), ".")
}

// firstMissingField returns the path of the first field in want that set does not contain, or "" if there is none. path
// is the location of want in the object. Fields that managedFields never lists are skipped.
func firstMissingField(set *fieldpath.Set, want any, path string) string {
	uncovered := []string{".apiVersion", ".kind", ".metadata.name", ".metadata.namespace", ".status"}
	switch w := want.(type) {
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(w)) {
			if w[key] == nil || slices.Contains(uncovered, path+"."+key) {
				continue
			}
			named := func(e fieldpath.PathElement) bool { return e.FieldName != nil && *e.FieldName == key }
			if at := firstMissingIn(set, named, w[key], path+"."+key); at != "" {
				return at
			}
		}
	case []any:
		for i, item := range w {
			identified := func(e fieldpath.PathElement) bool { return identifies(e, item) }
			if at := firstMissingIn(set, identified, item, fmt.Sprintf("%s[%d]", path, i)); at != "" {
				return at
			}
		}
	}
	return ""
}

// firstMissingIn is like firstMissingField, for the one element of set that selects returns true for. An element
// without children in set covers its whole value, because the API server treats that value as atomic.
func firstMissingIn(set *fieldpath.Set, selects func(fieldpath.PathElement) bool, want any, path string) string {
	var below *fieldpath.Set
	find := func(e fieldpath.PathElement) {
		if selects(e) {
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

	return firstMissingField(below, want, path)
}

// identifies reports whether the path element e selects the list item, either by value or by the item's keys. A key
// that the item does not set has its default value, and counts as matching.
func identifies(e fieldpath.PathElement, item any) bool {
	if e.Value != nil {
		return value.Equals(*e.Value, value.NewValueInterface(item))
	}
	fields, ok := item.(map[string]any)
	if !ok || e.Key == nil {
		return false
	}
	return !slices.ContainsFunc(*e.Key, func(key value.Field) bool {
		v, set := fields[key.Name]
		return set && !value.Equals(key.Value, value.NewValueInterface(v))
	})
}
