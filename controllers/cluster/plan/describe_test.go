package plan

import (
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

// describedCondition returns the condition of the given type that the status has after the next step was planned.
func describedCondition(want Spec, seen Observation, now time.Time, kind string) *metav1.Condition {
	var status api.RaftClusterStatus
	Describe(&status, 1, want, seen, Next(want, seen, now), now)
	return meta.FindStatusCondition(status.Conditions, kind)
}
