package observe

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/resource"
)

// Only objects owned by an earlier RaftCluster of the same name are garbage. Orphans and objects of the current
// RaftCluster are not.
func TestObjectsOfADeletedRaftClusterAreGarbage(t *testing.T) {
	before := &api.RaftCluster{ObjectMeta: metav1.ObjectMeta{Name: "demo", UID: "before"}}
	s := &Observation{Cluster: &api.RaftCluster{ObjectMeta: metav1.ObjectMeta{Name: "demo", UID: "now"}}}
	for name, owners := range map[string][]metav1.OwnerReference{
		"old":    {resource.Owner(before)},
		"new":    {resource.Owner(s.Cluster)},
		"orphan": nil,
	} {
		s.recordGarbage("PersistentVolumeClaim", &corev1.PersistentVolumeClaim{
			ObjectMeta: metav1.ObjectMeta{Name: name, OwnerReferences: owners},
		})
	}

	if want := []string{"PersistentVolumeClaim old"}; !slices.Equal(s.Seen.Garbage, want) {
		t.Errorf("Garbage = %v, want %v", s.Seen.Garbage, want)
	}
}
