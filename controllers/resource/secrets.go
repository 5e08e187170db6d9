package resource

import (
	corev1 "k8s.io/api/core/v1"

	api "raftsman.dev/api/v1beta1"
)

// tlsVolume is the name of the volume with the members' Secret, and tlsDir its mount path.
const tlsVolume, tlsDir = "raftsman-tls", "/etc/raftsman/tls"

// MemberSecretName returns the name of the Secret that is the members' TLS directory.
func MemberSecretName(cluster string) string { return cluster + "-member" }

// ClientSecretName returns the name of the Secret with the client certificate of root.
func ClientSecretName(cluster string) string { return cluster + "-client" }

// Secret returns a Secret of the RaftCluster.
func Secret(c *api.RaftCluster, name string, data map[string][]byte) *corev1.Secret {
	s := &corev1.Secret{ObjectMeta: meta(c, name), Data: data}
	SetMetadata(&s.ObjectMeta, c.Spec.CommonMetadata)
	if data[corev1.TLSCertKey] != nil {
		s.Type = corev1.SecretTypeTLS
	}
	return s
}

// The keys of the Secret with the signing key. Only the private key is read.
const (
	SigningKeyFile = "signing.key"
	PublicKeyFile  = "signing.pub"
)

// SigningSecretName returns the name of the Secret with the key that signs a cluster's backups and archive.
func SigningSecretName(c *api.RaftCluster) string {
	if HasOwnSigningKey(c) {
		return string(c.Spec.Backup.Signing.SecretName)
	}
	return c.Name + "-backup-signing"
}

// HasOwnSigningKey reports whether the user provides the signing key. Otherwise the operator creates it.
func HasOwnSigningKey(c *api.RaftCluster) bool {
	return c.Spec.Backup != nil && c.Spec.Backup.Signing != nil
}

// SigningSecret returns the Secret with the signing key. It must outlive the RaftCluster, as the backups do. Like a
// volume claim that is kept, it therefore has neither an owner nor the instance label, see WithRetention. A clone has
// no backups.
func SigningSecret(c *api.RaftCluster, privatePEM, publicPEM []byte) *corev1.Secret {
	s := Secret(c, SigningSecretName(c), map[string][]byte{SigningKeyFile: privatePEM, PublicKeyFile: publicPEM})
	if !isClone(c) {
		s.OwnerReferences = nil
		delete(s.Labels, api.LabelInstance)
	}
	return s
}

// isClone reports whether a cluster is a temporary copy of another one. It no longer is once it has its own backups.
func isClone(c *api.RaftCluster) bool {
	return c.Labels[api.LabelCloneOf] != "" && c.Spec.Backup == nil
}

// Hosts returns the names and addresses at which clients reach the members; the loopback addresses are for port
// forwarding. Names with another DNS domain than the usual one must be listed in the spec.
func Hosts(c *api.RaftCluster) []string {
	hosts := []string{"localhost", "127.0.0.1", "::1"}
	for _, service := range []string{c.Name, PeerServiceName(c), "*." + PeerServiceName(c)} {
		name := service + "." + c.Namespace
		hosts = append(hosts, service, name, name+".svc", name+".svc.cluster.local")
	}
	return append(hosts, c.Spec.TLS.ExtraHosts...)
}

// addTLS gives the member its TLS directory. Certificates and the client mode are files in it, so their changes replace
// no Pod.
func addTLS(c *api.RaftCluster, pod *corev1.PodSpec) {
	// Without an fsGroup the files belong to root, so they must be readable for all users of the container.
	secret := &corev1.SecretVolumeSource{SecretName: MemberSecretName(c.Name), DefaultMode: new(int32(0o444))}
	pod.Volumes = append(pod.Volumes, corev1.Volume{Name: tlsVolume, VolumeSource: corev1.VolumeSource{Secret: secret}})
	member := &pod.Containers[0]
	member.VolumeMounts = append(member.VolumeMounts, corev1.VolumeMount{
		Name:      tlsVolume,
		MountPath: tlsDir,
		ReadOnly:  true,
	})
	member.Args = append(member.Args, "--tls-dir="+tlsDir)
}
