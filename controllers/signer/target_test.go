package signer

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	api "raftsman.dev/api/v1beta1"
)

// The annotation is NAME or NAMESPACE/NAME, and the default is the Pod's namespace, here "own". "" expects an error.
func TestAnnotatedCluster(t *testing.T) {
	for value, want := range map[string]string{
		"db":       "own/db",
		"other/db": "other/db",
		"other.db": "",
		"/db":      "",
		"a/":       "",
		"a/b/c":    "",
		"../db":    "",
	} {
		got, err := annotatedCluster(value, "own")
		checkCluster(t, value, got.String(), err, want)
	}
}

// checkCluster checks the RaftCluster that was determined for input. An empty want means that an error is expected.
func checkCluster(t *testing.T, input, got string, err error, want string) {
	t.Helper()
	switch {
	case want == "":
		if err == nil {
			t.Errorf("%q: cluster = %s, want an error", input, got)
		}
	case err != nil:
		t.Errorf("%q: error = %v, want cluster %s", input, err, want)
	case got != want:
		t.Errorf("%q: cluster = %s, want %s", input, got, want)
	}
}

// If a Pod's certificate has no annotation, its RaftCluster is the cluster whose trust bundle is in the same volume.
// Only volumes with such a certificate ("cert") count. Each of them must include a Raftsman trust bundle by name ("a"
// or "b"), and all these bundles must be the same. "" expects an error.
func TestProjectedCluster(t *testing.T) {
	sources := map[string]corev1.VolumeProjection{
		"cert": {PodCertificate: &corev1.PodCertificateProjection{SignerName: api.SignerName}},
		"annotated": {
			PodCertificate: &corev1.PodCertificateProjection{
				SignerName:      api.SignerName,
				UserAnnotations: map[string]string{api.AnnotationCluster: "b"},
			},
		},
		"other-signer": {PodCertificate: &corev1.PodCertificateProjection{SignerName: "example.org/mesh"}},
		"a": {
			ClusterTrustBundle: &corev1.ClusterTrustBundleProjection{Name: new("raftsman.dev:client:ns.a")},
		},
		"b": {
			ClusterTrustBundle: &corev1.ClusterTrustBundleProjection{Name: new("raftsman.dev:client:ns.b")},
		},
		"other-bundle": {ClusterTrustBundle: &corev1.ClusterTrustBundleProjection{Name: new("ns.c")}},
		"selector":     {ClusterTrustBundle: &corev1.ClusterTrustBundleProjection{SignerName: new(api.SignerName)}},
	}
	// Each key describes a Pod: commas separate its volumes, and each volume lists its sources from the map above.
	for pod, want := range map[string]string{
		"cert a":                 "ns/a",
		"cert a, a cert":         "ns/a",
		"b, cert a other-bundle": "ns/a",
		"annotated b, cert a":    "ns/a",
		"other-signer b, cert a": "ns/a",
		"a":                      "",
		"cert, a":                "",
		"cert selector":          "",
		"cert a b":               "",
		"cert a, cert b":         "",
		"cert a, cert":           "",
	} {
		volumes := []corev1.Volume{{Name: "not-projected"}}
		for volume := range strings.SplitSeq(pod, ",") {
			projected := &corev1.ProjectedVolumeSource{}
			for name := range strings.FieldsSeq(volume) {
				projected.Sources = append(projected.Sources, sources[name])
			}
			volumes = append(volumes, corev1.Volume{VolumeSource: corev1.VolumeSource{Projected: projected}})
		}

		got, err := projectedCluster(volumes)
		checkCluster(t, pod, got.String(), err, want)
	}
}
