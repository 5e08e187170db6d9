package resource

import (
	"fmt"
	"net/url"
	"path"
	"reflect"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

// This file adds the volumes and flags with which members and Jobs access a backup location and its keys.

const (
	// volumePrefix keeps the names of mounted volumes apart from those in the user's Pod template.
	volumePrefix = "raftsman-"
	// forBackups is the purpose of the volume that holds a backup location.
	forBackups = "backups"
)

// mount adds a volume to the Pod, mounts it in the first container, and returns the mount path. The volume names and
// paths that it uses are reserved, and not allowed in users' templates.
func mount(pod *corev1.PodSpec, purpose string, source corev1.VolumeSource, readOnly bool) string {
	name, dir := volumePrefix+purpose, "/run/raftsman/"+purpose
	pod.Volumes = append(pod.Volumes, corev1.Volume{Name: name, VolumeSource: source})
	pod.Containers[0].VolumeMounts = append(pod.Containers[0].VolumeMounts, corev1.VolumeMount{
		Name:      name,
		MountPath: dir,
		ReadOnly:  readOnly,
	})
	return dir
}

// mountSecret mounts a Secret, and returns the mount path. If the Secret is missing, the Pod waits for it, and
// Kubernetes reports the Secret's name.
func mountSecret(pod *corev1.PodSpec, purpose string, secret api.ObjectName) string {
	source := &corev1.SecretVolumeSource{SecretName: string(secret), DefaultMode: new(int32(0o444))}
	return mount(pod, purpose, corev1.VolumeSource{Secret: source}, true)
}

// mountLocation mounts the volume or Secrets that the backup location needs, and returns the location as a path or URL
// in the syntax of package objectstore.
func mountLocation(pod *corev1.PodSpec, l *api.Location, readOnly bool) string {
	return mountLocationAs(pod, "", l, readOnly)
}

// mountLocationAs is like mountLocation for a Pod with several locations. Each needs its own prefix for its volumes.
func mountLocationAs(pod *corev1.PodSpec, prefix string, l *api.Location, readOnly bool) string {
	if v := l.Volume; v != nil {
		claim := &corev1.PersistentVolumeClaimVolumeSource{ClaimName: string(v.ClaimName)}
		return path.Join(mount(pod, prefix+forBackups, corev1.VolumeSource{PersistentVolumeClaim: claim}, readOnly),
			string(v.Path))
	}

	if l.Azure != nil {
		return mountAzure(pod, prefix, l.Azure)
	}
	return mountS3(pod, prefix, l.S3)
}

// mountConnection mounts the Secrets for an object store, and returns the URL parameters that S3 and Azure share.
func mountConnection(pod *corev1.PodSpec, prefix, endpoint string, credentials, ca api.ObjectName) url.Values {
	query := url.Values{}
	if endpoint != "" {
		query.Set("endpoint", endpoint)
	}
	if credentials != "" {
		query.Set("credentials", mountSecret(pod, prefix+"credentials-secret", credentials))
	}
	if ca != "" {
		query.Set("ca", mountSecret(pod, prefix+"ca-secret", ca)+"/ca.crt")
	}
	return query
}

func mountAzure(pod *corev1.PodSpec, prefix string, azure *api.AzureLocation) string {
	query := mountConnection(pod, prefix, azure.Endpoint, azure.CredentialsSecretName, azure.CASecretName)
	query.Set("storageAccount", azure.StorageAccount)

	u := url.URL{Scheme: "azblob", Host: azure.Container, Path: "/" + string(azure.Prefix), RawQuery: query.Encode()}
	return u.String()
}

func mountS3(pod *corev1.PodSpec, prefix string, s3 *api.S3Location) string {
	query := mountConnection(pod, prefix, s3.Endpoint, s3.CredentialsSecretName, s3.CASecretName)
	if s3.Region != "" {
		query.Set("region", s3.Region)
	}
	if s3.PathStyle {
		query.Set("pathStyle", "true")
	}

	if lock := s3.ObjectLock; lock != nil {
		query.Set("lockMode", strings.ToLower(lock.Mode))
		query.Set("lockDays", fmt.Sprint(int64(lock.Retention.Or(0)/(24*time.Hour))))
	}
	if sse := s3.ServerSideEncryption; sse != nil {
		query.Set("sse", sse.Algorithm)
		if sse.KMSKeyID != "" {
			query.Set("kmsKeyID", sse.KMSKeyID)
		}
	}

	return (&url.URL{Scheme: "s3", Host: s3.Bucket, Path: "/" + string(s3.Prefix), RawQuery: query.Encode()}).String()
}

// addArgs adds arguments to the first container of a Pod.
func addArgs(pod *corev1.PodSpec, args ...string) {
	pod.Containers[0].Args = append(pod.Containers[0].Args, args...)
}

// addIdentity passes the command the age private keys for decrypting backups. It does nothing if secret is empty.
func addIdentity(pod *corev1.PodSpec, secret api.ObjectName) {
	if secret != "" {
		addArgs(pod, "--identity="+mountIdentity(pod, secret))
	}
}

func mountIdentity(pod *corev1.PodSpec, secret api.ObjectName) string {
	return mountSecret(pod, "identity-secret", secret) + "/identity"
}

// mountSigningKey mounts the key that signs backups and the archive, and returns the path of its file.
func mountSigningKey(pod *corev1.PodSpec, c *api.RaftCluster) string {
	return path.Join(mountSecret(pod, "signing-secret", api.ObjectName(SigningSecretName(c))), SigningKeyFile)
}

// addPublicKeys passes the command a file with the public keys for verifying signatures, if there are any.
func addPublicKeys(template *corev1.PodTemplateSpec, keys []api.PublicKey) {
	if len(keys) > 0 {
		addArgs(&template.Spec, "--public-key="+mountPublicKeys(template, keys))
	}
}

// mountPublicKeys returns the path of a file with the keys. The file is projected from a Pod annotation, so that no
// additional object is needed.
func mountPublicKeys(template *corev1.PodTemplateSpec, keys []api.PublicKey) string {
	var text strings.Builder
	for _, key := range keys {
		text.WriteString(key.PEM())
	}
	metav1.SetMetaDataAnnotation(&template.ObjectMeta, api.AnnotationTrustedKeys, text.String())

	file := corev1.DownwardAPIVolumeFile{
		Path:     "keys.pem",
		FieldRef: &corev1.ObjectFieldSelector{FieldPath: "metadata.annotations['" + api.AnnotationTrustedKeys + "']"},
	}
	source := &corev1.DownwardAPIVolumeSource{Items: []corev1.DownwardAPIVolumeFile{file}}
	dir := mount(&template.Spec, "public-keys", corev1.VolumeSource{DownwardAPI: source}, true)
	return path.Join(dir, file.Path)
}

// addArchive configures the members to continuously archive their changes to the backup target.
func addArchive(pod *corev1.PodSpec, c *api.RaftCluster) {
	b, first := c.Spec.Backup, len(pod.Volumes)
	addArgs(pod, "--archive="+mountLocation(pod, b.Target.DirectoryOf(c.Namespace, c.Name), false))
	addArgs(pod, "--archive-interval="+string(b.Archive.Interval))
	addArgs(pod, "--archive-signing-key="+mountSigningKey(pod, c))
	addRecipients(pod, "--archive-recipient=", b.Encryption)

	makeSecretsOptional(pod.Volumes[first:])
}

// makeSecretsOptional lets a member start even if a Secret of one of the volumes is missing.
func makeSecretsOptional(volumes []corev1.Volume) {
	for _, v := range volumes {
		if v.Secret != nil {
			v.Secret.Optional = new(true)
		}
	}
}

// addFollow configures the members of a standby to follow its source. A promotion removes all this again, so that a
// serving cluster's Pods do not have the key that decrypts its backups.
func addFollow(template *corev1.PodTemplateSpec, c *api.RaftCluster) {
	source := c.StandbySource()
	if source.Location == nil {
		return
	}

	pod := &template.Spec
	first := len(pod.Volumes)
	addArgs(pod, "--follow="+mountSource(pod, c, source.Location))
	if secret := source.IdentitySecretName; secret != "" {
		addArgs(pod, "--follow-identity="+mountIdentity(pod, secret))
	}

	// If a key has not been read yet, the empty file keeps the members from following without a check.
	r := c.Spec.Bootstrap.Restore
	if len(source.PublicKeys) > 0 || HasOwnSigningKey(c) || (r != nil && r.SigningSecretName != "") {
		addArgs(pod, "--follow-public-key="+mountPublicKeys(template, source.PublicKeys))
	}
	makeSecretsOptional(pod.Volumes[first:])
}

// mountSource is like mountLocation for a standby's source, which is writable because a promotion is recorded there.
func mountSource(pod *corev1.PodSpec, c *api.RaftCluster, source *api.Location) string {
	if c.Archives() {
		own := c.Spec.Backup.Target.DirectoryOf(c.Namespace, c.Name)
		// The kubelet cannot mount one claim as two volumes.
		sharesClaim := source.Volume != nil && source.Volume.ClaimName == ArchiveClaim(c)
		if sharesClaim || reflect.DeepEqual(source, own) {
			unused := &corev1.PodSpec{Containers: make([]corev1.Container, 1)}
			return mountLocation(unused, source, false) // addArchive has mounted what it needs
		}
	}
	return mountLocationAs(pod, "source-", source, false)
}

// addRecipients adds the flag once for each public key to which backups are encrypted.
func addRecipients(pod *corev1.PodSpec, flag string, e *api.EncryptionSpec) {
	if e == nil {
		return
	}
	for _, key := range e.Recipients {
		addArgs(pod, flag+key)
	}
}

// abandonedFlag lists the IDs of clusters that a restore or recovery has replaced. If a member's data belongs to one of
// them, the member moves the data aside at startup.
const abandonedFlag = "--abandoned-clusters="

// AbandonedClusters returns the cluster IDs in the Pod's --abandoned-clusters flag. A member of one of these clusters
// cannot start with its data in this Pod.
func AbandonedClusters(pod *corev1.PodSpec) []string {
	for _, c := range pod.Containers {
		for _, arg := range c.Args {
			if list, ok := strings.CutPrefix(arg, abandonedFlag); ok {
				return strings.Split(list, ",")
			}
		}
	}
	return nil
}
