package observe

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/cluster/ownership"
	"raftsman.dev/controllers/resource"
)

// Edit is a change that another field manager has made to an object. Object is the version that the operator applies.
type Edit struct {
	Object client.Object
	Change string
}

// objects detects drift: it compares the existing objects with the objects that the spec yields at the current replica
// count and volume size. An object can differ in four ways:
//   - It is missing.
//   - It was applied from a different spec, which its checksum annotation shows.
//   - It has an "edit": another field manager, such as kubectl, has added, changed or removed a field. The object's
//     managedFields show that.
//   - Admission changed a field when the operator applied it. The operator still manages that field, but the value
//     differs.
//
// In the first three cases, the object is recorded as outdated, so that it is applied again. The last case is only
// reported.
func (o Observer) objects(ctx context.Context, s *Observation) error {
	budget := &policyv1.PodDisruptionBudget{}
	if _, err := o.read(ctx, s, "PodDisruptionBudget", client.ObjectKeyFromObject(s.Cluster), budget); err != nil {
		return err
	}
	s.Seen.MinAvailable = resource.MinAvailable(budget)

	sizes := resource.Sizes{MinAvailable: ptr.Deref(s.Seen.MinAvailable, 0)}
	if set := s.Seen.StatefulSet; set != nil {
		sizes.Replicas, sizes.Storage = set.Replicas, set.Storage
	}
	desired := s.Cluster.DeepCopy()
	desired.Spec.Image = s.Seen.Image(s.Want)
	var err error
	if o.Defaults, err = WithIsolation(ctx, o.Objects, desired, o.Defaults); err != nil {
		return err
	}
	if o.Defaults, err = WithRecursiveChown(ctx, o.Objects, desired, o.Defaults); err != nil {
		return err
	}
	objects, err := resource.All(desired, o.Defaults, sizes)
	if err != nil {
		return err
	}

	for _, want := range objects {
		kind := want.GetObjectKind().GroupVersionKind().Kind
		have, exists := resource.Empty(want), false
		switch kind { // these two have been read already, and need their sizes to be compared
		case "StatefulSet":
			have, exists = s.set, s.set != nil
		case "PodDisruptionBudget":
			have, exists = budget, s.Seen.MinAvailable != nil
		default:
			if exists, err = o.read(ctx, s, kind, client.ObjectKeyFromObject(want), have); err != nil {
				return err
			}
		}

		why := "missing"
		if exists {
			if why, err = s.compare(kind, have, want); err != nil {
				return fmt.Errorf("compare %s %s: %w", kind, client.ObjectKeyFromObject(want), err)
			}
		}
		if why != "" {
			s.Seen.Outdated = append(s.Seen.Outdated, model.OutdatedObject{
				Kind:   kind,
				Name:   want.GetName(),
				Reason: why,
			})
		}
	}
	return o.unwantedPolicy(ctx, s)
}

// read reads the object with the given key into into, and reports whether the object exists.
func (o Observer) read(
	ctx context.Context,
	s *Observation,
	kind string,
	key client.ObjectKey,
	into client.Object,
) (bool, error) {
	err := o.Objects.Get(ctx, key, into)
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read %s %s: %w", kind, key, err)
	}
	s.recordGarbage(kind, into)
	return true, nil
}

// compare explains why the existing object have must be applied again, or returns "" if it is up to date:
//
//	checksum    difference in the fields            result
//	any         set by another manager              an edit, which is added to s.Edits
//	same        a field is gone                     an edit too
//	different   none, or a field is gone            the desired configuration has changed
//	same        a value that the operator manages   "", and a note in s.Seen.ChangedByAdmission
//
// compare modifies both objects. It first adapts want to the parts of have that an apply must leave alone, and it may
// clear the managedFields of have.
func (s *Observation) compare(kind string, have, want client.Object) (string, error) {
	switch want := want.(type) {
	case *appsv1.StatefulSet:
		resource.KeepImmutable(want, have.(*appsv1.StatefulSet))
	case *corev1.ServiceAccount:
		if resource.KeepSecrets(want, have.(*corev1.ServiceAccount)) {
			want.ImagePullSecrets = nil // the existing list is complete, regardless of its field manager
		}
	}

	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(want)
	if err != nil {
		return "", err
	}
	// edit.Field is empty if there is no edit. edit.Manager is empty if a field is gone and no manager has taken it
	// over.
	edit, err := ownership.Edit(have, fields, resource.FieldOwner)
	if err != nil {
		return "", err
	}

	// A missing checksum means that the operator has taken ownership of fields that others added, but has not removed
	// them yet (see takeOverFields in package act).
	checksum := have.GetAnnotations()[api.AnnotationChecksum]
	if kind == "StatefulSet" && (edit.Field != "" || checksum == "") {
		s.Seen.StatefulSet.Edited = true
	}

	// A field that a new spec adds looks the same as a field that an unknown manager has removed. It therefore counts
	// as an edit only if the spec is unchanged.
	sameSpec := checksum == want.GetAnnotations()[api.AnnotationChecksum]
	if edit.Field != "" && (sameSpec || edit.Manager != "") {
		s.Edits = append(s.Edits, Edit{Object: want, Change: edit.String()})
		return edit.String(), nil
	}
	if !sameSpec {
		return "the desired configuration has changed", nil
	}

	// The spec is unchanged and there is no edit, so any remaining difference comes from admission.
	have.SetManagedFields(nil) // when converted, they would take more memory than all other fields
	content, err := runtime.DefaultUnstructuredConverter.ToUnstructured(have)
	if err != nil {
		return "", err
	}
	for _, key := range []string{"status", "apiVersion", "kind"} { // cached objects lack apiVersion and kind
		delete(fields, key)
	}
	if path := missingField(content, fields, ""); path != "" {
		s.Seen.ChangedByAdmission = append(s.Seen.ChangedByAdmission,
			fmt.Sprintf("%s of %s %s", path, kind, want.GetName()))
	}
	return "", nil
}

// missingField returns the path of the first value in want that have lacks or sets differently, or "" if there is none.
// Maps are compared by key, lists of named objects by name, and other lists by index.
func missingField(have, want any, path string) string {
	switch w := want.(type) {
	case nil:
		return ""
	case map[string]any:
		h, _ := have.(map[string]any)
		for _, key := range slices.Sorted(maps.Keys(w)) {
			// Before Kubernetes 1.33 the API server itself drops this field, unless a feature gate is enabled. It still
			// records the operator as the field's manager, so a removal by another manager is detected.
			if key == "resizePolicy" && h[key] == nil {
				continue
			}
			if at := missingField(h[key], w[key], path+"."+key); at != "" {
				return at
			}
		}
		return ""
	case []any:
		h, _ := have.([]any)
		return missingElement(h, w, path)
	}
	if !reflect.DeepEqual(have, want) {
		return strings.TrimPrefix(path, ".")
	}
	return ""
}

// missingElement is missingField for lists.
func missingElement(have, want []any, path string) string {
	for position, w := range want {
		i := matchingIndex(have, want, position)
		if i < 0 {
			return strings.TrimPrefix(path, ".")
		}
		if at := missingField(have[i], w, fmt.Sprintf("%s[%d]", path, i)); at != "" {
			return at
		}
	}
	return ""
}

// matchingIndex returns the index of the element of have that corresponds to want[i], or -1 if there is none. Elements
// with a name are matched by name, because admission may insert others, such as a sidecar container.
func matchingIndex(have, want []any, i int) int {
	name := nameOf(want[i])
	if name == "" {
		// Only the position identifies the element, and positions are unreliable if the lengths differ.
		if len(have) != len(want) {
			return -1
		}
		return i
	}

	// Prefer the same position, because several volume mounts can share a name.
	if i < len(have) && nameOf(have[i]) == name {
		return i
	}
	return slices.IndexFunc(have, func(h any) bool { return nameOf(h) == name })
}

// nameOf returns the "name" field of a list element, or "" if it has none.
func nameOf(element any) string {
	m, _ := element.(map[string]any)
	name, _ := m["name"].(string)
	return name
}
