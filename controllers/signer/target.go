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

// This file determines which RaftCluster a Pod wants a certificate for. The Pod specifies the cluster either in a user
// annotation on its podCertificate volume source, or by projecting the cluster's trust bundle into the same volume.

// annotatedCluster parses a value of api.AnnotationCluster, which is NAME or NAMESPACE/NAME. namespace is the Pod's
// namespace, and the default.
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

// projectedCluster returns the RaftCluster whose trust bundle the Pod projects together with its certificate. A request
// does not identify its volume, so all certificates without api.AnnotationCluster must refer to the same RaftCluster.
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

// lacksAnnotation reports whether source requests a certificate from this signer without api.AnnotationCluster.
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

// bundleCluster extracts the RaftCluster's namespace and name from the name of its trust bundle.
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
