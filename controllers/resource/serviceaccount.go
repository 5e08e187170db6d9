package resource

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

// ServiceAccountName returns the name of the ServiceAccount of members and Jobs.
func ServiceAccountName(c *api.RaftCluster) string {
	return cmp.Or(string(c.Spec.ServiceAccountName), c.Name+"-member")
}

// ServiceAccount is the members' ServiceAccount. It has no token, because members never connect to the API server. It
// has the default pull secrets: Kubernetes adds them to new Pods that set none. In the Pod template, a change of them
// would replace all Pods.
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

// KeepSecrets adds the pull secrets of the existing ServiceAccount to the desired ones and reports whether it already
// has all of them. OpenShift adds a secret to every ServiceAccount. The API server treats the list as one value: two
// controllers that each apply only their own secrets would overwrite each other forever.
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
