package secrets

import (
	"encoding/json"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/authority"
)

// renameKeys gives a Secret the keys that the spec chooses, and records them in it. The Secret is opaque: the type of
// a Secret is immutable, and that for TLS would keep its keys from being renamed.
func renameKeys(secret *corev1.Secret, names authority.KeyNames) {
	renamed := authority.Data{}
	for key, value := range secret.Data {
		renamed[names[key]] = value
	}
	record, _ := json.Marshal(names) // a map of strings is always encoded

	secret.Data = renamed
	secret.Type = corev1.SecretTypeOpaque
	metav1.SetMetaDataAnnotation(&secret.ObjectMeta, api.AnnotationKeyNames, string(record))
}

// recordedKeys returns the keys that renameKeys has given a Secret; nil if it has no valid record.
func recordedKeys(secret *corev1.Secret) (names authority.KeyNames) {
	if json.Unmarshal([]byte(secret.Annotations[api.AnnotationKeyNames]), &names) != nil {
		return nil
	}
	return names
}

// originalData returns the data of a Secret with the keys that it had before renameKeys.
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
