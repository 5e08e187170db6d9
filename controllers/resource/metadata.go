package resource

import (
	"encoding/json"
	"maps"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

// addedKeys is the value of api.AnnotationAddedMetadata.
type addedKeys struct {
	Labels      []string `json:"labels,omitempty"`
	Annotations []string `json:"annotations,omitempty"`
}

// SetMetadata gives an object the labels and annotations of the spec, and removes the ones from an earlier call. What
// others have added stays. It is for the objects that are not written by server-side apply, which does the same.
func SetMetadata(m *metav1.ObjectMeta, added api.Metadata) {
	var earlier addedKeys
	_ = json.Unmarshal([]byte(m.Annotations[api.AnnotationAddedMetadata]), &earlier) // without a record, all keys stay

	m.Labels = merged(without(m.Labels, earlier.Labels), added.Labels)
	m.Annotations = merged(without(m.Annotations, earlier.Annotations), added.Annotations)

	delete(m.Annotations, api.AnnotationAddedMetadata)
	if len(added.Labels)+len(added.Annotations) > 0 {
		record, _ := json.Marshal(addedKeys{ // strings are always encoded
			Labels:      slices.Sorted(maps.Keys(added.Labels)),
			Annotations: slices.Sorted(maps.Keys(added.Annotations)),
		})
		m.Annotations[api.AnnotationAddedMetadata] = string(record)
	}
}

// HasMetadata reports whether SetMetadata would change nothing.
func HasMetadata(m metav1.ObjectMeta, added api.Metadata) bool {
	want := m
	SetMetadata(&want, added)
	return maps.Equal(want.Labels, m.Labels) && maps.Equal(want.Annotations, m.Annotations)
}

// without returns a copy of a map without some keys.
func without(all map[string]string, keys []string) map[string]string {
	kept := maps.Clone(all)
	for _, key := range keys {
		delete(kept, key)
	}
	return kept
}

// ClaimMetadata returns what the spec adds to the volume claims.
func ClaimMetadata(c *api.RaftCluster) api.Metadata {
	common, own := c.Spec.CommonMetadata, c.Spec.Storage.ClaimTemplate.Metadata
	m := api.Metadata{
		Labels:      merged(common.Labels, own.Labels),
		Annotations: merged(common.Annotations, own.Annotations),
	}
	if isClone(c) { // a claim gets its owner only a moment after its creation, and the clone may be deleted before
		m.Labels = merged(m.Labels, map[string]string{api.LabelCloneOf: c.Labels[api.LabelCloneOf]})
	}
	return m
}

// BackupMeta returns the metadata of a RaftBackup of the cluster. It has no owner. Like a volume claim that is kept, it
// therefore has no instance label, see WithRetention.
func BackupMeta(c *api.RaftCluster, name string) metav1.ObjectMeta {
	m := meta(c, name)
	m.OwnerReferences = nil
	m.Labels[api.LabelComponent] = "backup"
	delete(m.Labels, api.LabelInstance)
	return m
}
