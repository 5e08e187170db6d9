package secrets

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

// A Secret that differs from the state has not necessarily been edited. Another release of the operator may have
// written the same state in another format, or the operator may have stopped after storing the state. Each Secret
// therefore records what the operator has written, and only a difference from that record is reported as a repair.

// recordData records the data of secret in an annotation. The digest covers a private key, so it does not help anyone
// to guess the other values.
func recordData(secret *corev1.Secret) {
	keys := slices.Sorted(maps.Keys(secret.Data))
	metav1.SetMetaDataAnnotation(&secret.ObjectMeta, api.AnnotationWrittenData, describeData(secret, keys))
}

// wasEdited reports whether a value that the operator has written to secret was changed or removed. It returns false if
// that is unknown, because the operator of release 0.3 wrote no record.
func wasEdited(secret *corev1.Secret) bool {
	record := secret.Annotations[api.AnnotationWrittenData]
	keys, _, hasRecord := strings.Cut(record, ":")
	return hasRecord && record != describeData(secret, strings.Split(keys, ","))
}

// describeData returns the keys and a digest of their values, for example "ca.crt,tls.crt,tls.key:1f0c…". Kubernetes
// allows neither separator in a key.
func describeData(secret *corev1.Secret, keys []string) string {
	digest := sha256.New()
	for _, key := range keys {
		fmt.Fprintf(digest, "%q", secret.Data[key])
	}
	return fmt.Sprintf("%s:%x", strings.Join(keys, ","), digest.Sum(nil))
}
