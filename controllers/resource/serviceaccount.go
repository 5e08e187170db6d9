package resource

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

// ServiceAccountName returns the name of the ServiceAccount that members and Jobs use.
func ServiceAccountName(c *api.RaftCluster) string {
	return cmp.Or(string(c.Spec.ServiceAccountName), c.Name+"-member")
}

// ServiceAccount returns the members' ServiceAccount. It does not mount a token, because members never connect to the
// API server. The default pull secrets are set here, and Kubernetes adds them to new Pods that specify none. If they
// were in the Pod template, changing them would replace all Pods.
func ServiceAccount(c *api.RaftCluster, d Defaults) *corev1.ServiceAccount {
	var secrets []corev1.LocalObjectReference
	for _, name := range d.PullSecrets {
		secrets = append(secrets, corev1.LocalObjectReference{Name: name})
	}
	return &corev1.ServiceAccount{
		TypeMeta:                     metav1.TypeMeta{APIVersion: "v1", Kind: "ServiceAccount"},
		ObjectMeta:                   metaWith(c, ServiceAccountName(c), c.Spec.ServiceAccountTemplate.Metadata),
		AutomountServiceAccountToken: new(false),
		ImagePullSecrets:             secrets,
	}
}

// KeepSecrets merges live's pull secrets into want, and reports whether live already has all the desired ones.
// OpenShift adds a pull secret to every ServiceAccount, and server-side apply treats the list as atomic. Two
// controllers that each applied only their own secrets would overwrite each other forever.
func KeepSecrets(want, live *corev1.ServiceAccount) (complete bool) {
	if len(want.ImagePullSecrets) == 0 {
		return true
	}
	all := slices.Clone(live.ImagePullSecrets)
	for _, s := range want.ImagePullSecrets {
		if !slices.Contains(all, s) {
			all = append(all, s)
		}
	}
	want.ImagePullSecrets = all
	return len(all) == len(live.ImagePullSecrets)
}
