package observe

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	api "raftsman.dev/api/v1beta1"
)

// TestNewSpecIsNoEdit: a field that the operator does not own is an edit only if the spec is the one that it applied.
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
