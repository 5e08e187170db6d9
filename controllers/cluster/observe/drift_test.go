package observe

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	api "raftsman.dev/api/v1beta1"
)

// A desired field that the operator does not own counts as an edit only if the spec has not changed since the operator
// applied it.
func TestNewSpecIsNoEdit(t *testing.T) {
	have := &corev1.Service{}
	have.Annotations = map[string]string{api.AnnotationChecksum: "applied"}

	for checksum, edited := range map[string]bool{"applied": true, "new": false} {
		want := have.DeepCopy()
		want.Annotations[api.AnnotationChecksum] = checksum

		s := &Observation{}
		why, err := s.compare("Service", have, want)
		blamed := strings.Contains(why, "an unknown manager")
		if err != nil || why == "" || blamed != edited || (len(s.Edits) > 0) != edited {
			t.Errorf("with the %s spec: %q, %d edits, %v", checksum, why, len(s.Edits), err)
		}
	}
}

// Before Kubernetes 1.33, the API server drops resizePolicy by default.
func TestDroppedResizePolicyIsNoChange(t *testing.T) {
	with := func(restartPolicy string) map[string]any {
		return map[string]any{"resizePolicy": []any{map[string]any{"restartPolicy": restartPolicy}}}
	}

	want := with("RestartContainer")
	if at := missingField(map[string]any{}, want, ""); at != "" {
		t.Errorf("a dropped policy is reported as %s", at)
	}
	if missingField(with("NotRequired"), want, "") == "" {
		t.Error("a changed policy is not reported")
	}
}
