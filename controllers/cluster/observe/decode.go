package observe

import (
	"fmt"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	api "raftsman.dev/api/v1beta1"
)

// Raw returns an empty RaftCluster as unstructured content. The cache holds RaftClusters in this form: with the typed
// form, a single object that cannot be decoded would make every list fail, and with it the reconciliation of all other
// RaftClusters.
func Raw() *unstructured.Unstructured {
	u := &unstructured.Unstructured{}
	u.SetGroupVersionKind(api.GroupVersion().WithKind(api.Kind))
	return u
}

// RawList returns an empty list of RaftClusters as unstructured content.
func RawList() *unstructured.UnstructuredList {
	l := &unstructured.UnstructuredList{}
	l.SetGroupVersionKind(api.GroupVersion().WithKind(api.Kind + "List"))
	return l
}

// Decode converts one RaftCluster to its type. The result shares no memory with raw. It returns an error that names
// the RaftCluster if a field has a value that its Go type rejects.
func Decode(raw *unstructured.Unstructured) (*api.RaftCluster, error) {
	c := &api.RaftCluster{}
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(raw.DeepCopy().Object, c); err != nil {
		return nil, fmt.Errorf("decode RaftCluster %s/%s, which is not reconciled until it is corrected: %w",
			raw.GetNamespace(), raw.GetName(), err)
	}
	return c, nil
}
