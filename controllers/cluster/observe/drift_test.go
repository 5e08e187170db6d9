package observe

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	api "raftsman.dev/api/v1beta1"
)

// A desired field that the operator does not own counts as an edit only if the spec has not changed since the operator
// applied it.
func TestNewSpecIsNotAnEdit(t *testing.T) {
	// The Service has no managedFields, so the operator owns none of its fields. The checksum identifies the spec from
	// which it was applied: "applied" is the same spec, and "new" is a changed one.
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
