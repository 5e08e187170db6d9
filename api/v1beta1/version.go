package v1beta1

import "k8s.io/apimachinery/pkg/util/version"

// PredatesStandbys reports whether a cluster version is earlier than FirstVersionWithStandbys. It returns false for an
// unknown version, such as the empty version of a cluster that has not started yet.
func PredatesStandbys(clusterVersion string) bool {
	current, err := version.ParseGeneric(clusterVersion)
	return err == nil && current.LessThan(version.MustParseGeneric(FirstVersionWithStandbys))
}
