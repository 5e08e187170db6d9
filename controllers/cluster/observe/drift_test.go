package observe

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	api "raftsman.dev/api/v1beta1"
)

// The operator may find that it does not own a field that it wants to set. If the spec is unchanged, another client
// must have edited the object, and the operator reports that edit. If the spec has changed, the field may be new.
func TestNewSpecIsNotAnEdit(t *testing.T) {
	// The Service has no managedFields, so the operator does not own its only field, the checksum annotation. The
	// checksum also identifies the spec: "applied" is the spec that was last applied, and "new" is a changed spec.
	have := &corev1.Service{}
	have.Annotations = map[string]string{api.AnnotationChecksum: "applied"}

	for checksum, edited := range map[string]bool{"applied": true, "new": false} {
		want := have.DeepCopy()
		want.Annotations[api.AnnotationChecksum] = checksum

		s := &Observation{}
		why, err := s.compare("Service", have, want)
		if err != nil {
			t.Fatalf("%s spec: compare: %v", checksum, err)
		}
		if why == "" {
			t.Errorf("%s spec: the Service counts as up to date, want it outdated", checksum)
		}
		if blamed := strings.Contains(why, "an unknown manager"); blamed != edited {
			t.Errorf("%s spec: reason = %q, want it to blame an unknown manager = %t", checksum, why, edited)
		}
		if (len(s.Edits) > 0) != edited {
			t.Errorf("%s spec: %d edits, want any = %t", checksum, len(s.Edits), edited)
		}
	}
}

// Before Kubernetes 1.33, the API server drops resizePolicy by default.
func TestDroppedResizePolicyIsNotAChange(t *testing.T) {
	with := func(restartPolicy string) map[string]any {
		return map[string]any{"resizePolicy": []any{map[string]any{"restartPolicy": restartPolicy}}}
	}

	want := with("RestartContainer")
	if at := missingField(map[string]any{}, want, ""); at != "" {
		t.Errorf("missingField for a dropped policy = %q, want none", at)
	}
	if missingField(with("NotRequired"), want, "") == "" {
		t.Error("missingField for a changed policy is empty, want the field's path")
	}
}
