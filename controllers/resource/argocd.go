package resource

import (
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

const (
	// argoSyncOptions is the annotation with Argo CD's comma-separated options for one object.
	argoSyncOptions = "argocd.argoproj.io/sync-options"
	// argoKeep keeps the object during a sync, and when its application is deleted.
	argoKeep = "Prune=false,Delete=false"
)

// PreventPruning keeps Argo CD from deleting an object that must outlive the RaftCluster. Such an object has no owner.
// If an admission policy gives it the instance label with the name of an application, Argo CD assumes that the object
// was removed from Git. PreventPruning leaves an object without that label unchanged.
func PreventPruning(m *metav1.ObjectMeta) {
	_, labelled := m.Labels[api.LabelInstance]
	options := m.Annotations[argoSyncOptions]
	if !labelled || strings.HasPrefix(options, argoKeep) {
		return
	}

	// Keep any options that the user has set.
	metav1.SetMetaDataAnnotation(m, argoSyncOptions, strings.TrimSuffix(argoKeep+","+options, ","))
}
