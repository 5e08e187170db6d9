package signer

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	api "raftsman.dev/api/v1beta1"
)

// annotatedCluster returns the RaftCluster that a value of api.AnnotationCluster names for a Pod in a namespace.
func annotatedCluster(value, namespace string) (types.NamespacedName, error) {
	full := value
	if !strings.Contains(value, "/") {
		full = namespace + "/" + value
	}
	key, ok := parseKey(full, "/")
	if !ok {
		return key, fmt.Errorf("the user annotation %s is %.150q: set it to NAME or NAMESPACE/NAME of a RaftCluster",
			api.AnnotationCluster, value)
	}
	return key, nil
}

// projectedCluster returns the RaftCluster whose trust bundle a Pod projects together with its certificate. A request
// does not say which volume it is for, so all certificates without api.AnnotationCluster must lead to the same
// RaftCluster.
func projectedCluster(volumes []corev1.Volume) (types.NamespacedName, error) {
	var found []types.NamespacedName
	for _, v := range volumes {
		if v.Projected == nil || !slices.ContainsFunc(v.Projected.Sources, lacksAnnotation) {
			continue
		}
		clusters := bundleClusters(v.Projected.Sources)
		if len(clusters) == 0 {
			return types.NamespacedName{}, fmt.Errorf("volume %s does not specify a RaftCluster: "+
				"add the clusterTrustBundle %sNAMESPACE.NAME to it, or the user annotation %s to its podCertificate",
				v.Name, api.TrustBundlePrefix, api.AnnotationCluster)
		}
		found = append(found, clusters...)
	}

	if len(slices.Compact(found)) != 1 {
		return types.NamespacedName{}, fmt.Errorf(
			"the Pod's volumes do not specify exactly one RaftCluster: "+
				"add the user annotation %s to each podCertificate",
			api.AnnotationCluster)
	}

	return found[0], nil
}

// lacksAnnotation reports whether a source is a certificate of this signer without api.AnnotationCluster.
func lacksAnnotation(source corev1.VolumeProjection) bool {
	c := source.PodCertificate
	return c != nil && c.SignerName == api.SignerName && c.UserAnnotations[api.AnnotationCluster] == ""
}

// bundleClusters returns the RaftClusters whose trust bundles are among the sources.
func bundleClusters(sources []corev1.VolumeProjection) (all []types.NamespacedName) {
	for _, source := range sources {
		if b := source.ClusterTrustBundle; b != nil && b.Name != nil {
			if key, ok := bundleCluster(*b.Name); ok {
				all = append(all, key)
			}
		}
	}
	return all
}

// bundleCluster returns the RaftCluster in the name of a trust bundle.
func bundleCluster(name string) (types.NamespacedName, bool) {
	rest, prefixed := strings.CutPrefix(name, api.TrustBundlePrefix)
	key, ok := parseKey(rest, ".")
	return key, prefixed && ok
}

func parseKey(text, separator string) (types.NamespacedName, bool) {
	namespace, name, _ := strings.Cut(text, separator)
	valid := len(validation.IsDNS1123Label(namespace)) == 0 && len(validation.IsDNS1123Label(name)) == 0
	return types.NamespacedName{Namespace: namespace, Name: name}, valid
}
