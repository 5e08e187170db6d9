package secrets

import (
	"encoding/json"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/authority"
)

// renameKeys renames the data keys of secret as the spec specifies, and records the mapping in an annotation. It makes
// the Secret opaque, because the type of a Secret is immutable, and the type kubernetes.io/tls would prevent renaming
// the keys later.
func renameKeys(secret *corev1.Secret, names authority.KeyNames) {
	renamed := authority.Data{}
	for key, value := range secret.Data {
		renamed[names[key]] = value
	}
	record, _ := json.Marshal(names) // encoding a map of strings cannot fail

	secret.Data = renamed
	secret.Type = corev1.SecretTypeOpaque
	metav1.SetMetaDataAnnotation(&secret.ObjectMeta, api.AnnotationKeyNames, string(record))
}

// recordedKeys returns the mapping that renameKeys recorded in secret, or nil if the annotation is missing or invalid.
func recordedKeys(secret *corev1.Secret) (names authority.KeyNames) {
	if json.Unmarshal([]byte(secret.Annotations[api.AnnotationKeyNames]), &names) != nil {
		return nil
	}
	return names
}

// originalData returns the data of secret under the keys that it had before renameKeys.
func originalData(secret *corev1.Secret) authority.Data {
	names := recordedKeys(secret)
	if names == nil {
		return secret.Data
	}

	data := authority.Data{}
	for key, name := range names {
		data[key] = secret.Data[name]
	}
	return data
}
