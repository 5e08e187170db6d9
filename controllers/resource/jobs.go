package resource

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"path"
	"reflect"
	"slices"
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	quantity "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// jobRetries is how often Kubernetes repeats a failed command, after 10, 20 and 40 s. All commands can be repeated.
const jobRetries = 3

// RestoreJobName returns the name of the Job of a restore.
func RestoreJobName(c *api.RaftCluster) string { return c.Name + "-restore" }

// RecoveryJobName returns the name of the Job of a recovery.
func RecoveryJobName(c *api.RaftCluster) string { return c.Name + "-recovery" }

// BackupJobName returns the name of the Job of a backup. Kubernetes makes it a label value, so the end of a long name
// is replaced by a hash of the whole.
func BackupJobName(b *api.RaftBackup) string {
	const suffix = "-backup"
	if len(b.Name)+len(suffix) <= validation.LabelValueMaxLength {
		return b.Name + suffix
	}

	end := fmt.Sprintf("-%.5x%s", sha256.Sum256([]byte(b.Name)), suffix)
	return strings.TrimRight(b.Name[:validation.LabelValueMaxLength-len(end)], ".-") + end
}

// jobLabels select the Pods of a cluster's Jobs.
func jobLabels(c *api.RaftCluster) map[string]string {
	return map[string]string{api.LabelJobOf: c.Name}
}

// inheritedByJobs returns the parts of the members' Pod template that Jobs share: identity, restrictions, nodes, and
// the environment and mounts of the member's container. Its only container is the Job's container.
func inheritedByJobs(c *api.RaftCluster) *corev1.PodSpec {
	spec := c.Spec.PodTemplate.Spec.DeepCopy()
	spec.InitContainers = nil
	spec.TopologySpreadConstraints = nil
	if a := spec.Affinity; a != nil {
		spec.Affinity = &corev1.Affinity{NodeAffinity: a.NodeAffinity}
	}

	member, _ := splitContainers(spec.Containers, api.MemberContainer)
	spec.Containers = []corev1.Container{{
		Name:            api.JobContainer,
		ImagePullPolicy: member.ImagePullPolicy,
		SecurityContext: member.SecurityContext,
		Env:             member.Env,
		EnvFrom:         member.EnvFrom,
		VolumeMounts:    member.VolumeMounts,
		Resources:       resources(c),
	}}
	spec.Volumes = slices.DeleteFunc(spec.Volumes, func(v corev1.Volume) bool {
		return !slices.ContainsFunc(member.VolumeMounts, func(m corev1.VolumeMount) bool { return m.Name == v.Name })
	})
	return spec
}

// withJobTemplate returns a result of inheritedByJobs with the fields that spec.jobPodTemplate sets. Variables, volumes
// and mounts are merged: an inherited mount needs its volume.
func withJobTemplate(c *api.RaftCluster, inherited *corev1.PodSpec) *corev1.PodSpec {
	own := c.Spec.JobPodTemplate.Spec
	container, _ := splitContainers(own.Containers, api.JobContainer)
	base := inherited.Containers[0]

	container.Env = mergeBy(base.Env, container.Env, func(v corev1.EnvVar) string { return v.Name })
	container.VolumeMounts = mergeBy(base.VolumeMounts, container.VolumeMounts,
		func(m corev1.VolumeMount) string { return m.MountPath })
	own.Volumes = mergeBy(inherited.Volumes, own.Volumes, func(v corev1.Volume) string { return v.Name })

	own.Containers = []corev1.Container{override(base, container)}
	return new(override(*inherited, own))
}

// mergeBy returns the elements of base whose key no change has, followed by the changes.
func mergeBy[T any](base, changes []T, key func(T) string) []T {
	kept := slices.DeleteFunc(slices.Clone(base), func(old T) bool {
		return slices.ContainsFunc(changes, func(change T) bool { return key(change) == key(old) })
	})
	return append(kept, changes...)
}

// override returns a struct with the fields that are set in changes, and otherwise the fields of base.
func override[T any](base, changes T) T {
	to, from := reflect.ValueOf(&base).Elem(), reflect.ValueOf(changes)
	for i := range from.NumField() {
		if !from.Field(i).IsZero() {
			to.Field(i).Set(from.Field(i))
		}
	}
	return base
}

// job returns a Job that runs a command of the members' image. inherited is a result of inheritedByJobs. The
// termination message of its container is an admin.JobResult.
func job(c *api.RaftCluster, d Defaults, inherited *corev1.PodSpec, name string, args ...string) *batchv1.Job {
	spec := pod(c, d, withJobTemplate(c, inherited), api.JobContainer)
	spec.RestartPolicy = corev1.RestartPolicyNever
	// The Pod has the labels of the members' template, by which a Service or a disruption budget of the user may select
	// the members. Both ignore a Pod that is not ready.
	spec.ReadinessGates = []corev1.PodReadinessGate{{ConditionType: api.Group + "/never-ready"}}

	scratch := mount(&spec, "scratch", corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}, false)
	container := &spec.Containers[0]
	resultFile := cmp.Or(container.TerminationMessagePath, corev1.TerminationMessagePathDefault)
	container.Args = append(args, "--result-file="+resultFile)
	container.Env = append(container.Env, corev1.EnvVar{Name: "TMPDIR", Value: scratch})
	container.TerminationMessagePolicy = cmp.Or(container.TerminationMessagePolicy,
		corev1.TerminationMessageFallbackToLogsOnError)

	members, own := c.Spec.PodTemplate.Metadata, c.Spec.JobPodTemplate.Metadata
	all := labels(c, merged(members.Labels, own.Labels))
	maps.Copy(all, jobLabels(c))

	// No usual selector of the members may match: a disruption budget with maxUnavailable allows no eviction at all
	// while it selects the Pod of a Job.
	delete(all, api.LabelCluster)
	all[api.LabelName] = "raftsman-job"
	all[api.LabelInstance] = c.Name + ".job" // the name of a cluster has no dot
	all[api.LabelComponent] = "job"
	all[api.LabelAuxiliary] = "job"

	j := &batchv1.Job{
		ObjectMeta: meta(c, name),
		Spec: batchv1.JobSpec{
			BackoffLimit:         new(int32(jobRetries)),
			PodReplacementPolicy: new(batchv1.Failed),
			Template: corev1.PodTemplateSpec{
				ObjectMeta: metav1.ObjectMeta{
					Labels:      all,
					Annotations: annotations(c, merged(members.Annotations, own.Annotations)),
				},
				Spec: spec,
			},
		},
	}
	j.Labels[api.LabelComponent] = "job"
	return j
}

// memberJob returns a Job on the volume of a stopped member, which creates the cluster with an ID. It writes to a
// subdirectory, unless that is empty.
func memberJob(
	c *api.RaftCluster, d Defaults, inherited *corev1.PodSpec, name, command, member, clusterID, subdirectory string,
) *batchv1.Job {
	j := job(c, d, inherited, name, command,
		"--initial-advertise-peer-urls=https://"+PeerAddress(c, member), "--cluster-id="+clusterID)
	claim := &corev1.PersistentVolumeClaimVolumeSource{ClaimName: ClaimName(member)}
	pod := &j.Spec.Template.Spec

	// The volume may be bound to a node or a zone, so spec.jobPodTemplate cannot move this Pod.
	pod.NodeName = inherited.NodeName
	pod.NodeSelector = inherited.NodeSelector
	pod.Affinity = inherited.Affinity
	pod.Tolerations = inherited.Tolerations

	dir := mount(pod, volume, corev1.VolumeSource{PersistentVolumeClaim: claim}, false)
	addArgs(pod, "--data-dir="+path.Join(dir, subdirectory))
	return j
}

// RestoreJob performs a restore, whose field From must be set, onto the volume of a member. During a restore in place
// it writes a standby beside the member's data.
func RestoreJob(c *api.RaftCluster, d Defaults, member string, r *api.RestoreSpec) *batchv1.Job {
	inherited := inheritedByJobs(c)
	if a := c.Spec.PodTemplate.Spec.Affinity; a != nil {
		// A new volume is bound where this Pod runs, and the member must run there too.
		inherited.Affinity.PodAntiAffinity = a.PodAntiAffinity
	}

	clusterID, standby := c.Status.ClusterID, ""
	if inPlace := c.Status.RestoreInPlace; inPlace.InProgress() {
		clusterID = inPlace.NewClusterID
		standby = admin.StandbyName(inPlace.OldClusterID, clusterID)
	}

	j := memberJob(c, d, inherited, RestoreJobName(c), "restore", member, clusterID, standby)
	pod := &j.Spec.Template.Spec
	from := mountLocation(pod, r.From, true)
	if timeout := r.Timeout.Or(0); timeout > 0 {
		j.Spec.ActiveDeadlineSeconds = new(int64(timeout.Seconds()))
	}

	addArgs(pod,
		"--name="+member,
		"--managed",
		"--download-dir=$(TMPDIR)",
		"--from="+from,
		"--from-cluster="+string(r.SourceClusterID),
		"--branch="+r.Branch,
		"--backup="+string(r.BackupName),
		"--file="+string(r.File),
		"--time="+r.Time,
		fmt.Sprint("--revision=", r.Revision),
		fmt.Sprint("--keep-revision=", r.KeepRevision),
		fmt.Sprint("--skip-hash-check=", r.SkipHashCheck),
	)
	if standby == "" && c.RestoresByDefault() {
		addArgs(pod, "--or-empty")
	}
	if standby != "" && c.Status.ClusterVersion != "" { // an upgrade can still be taken back afterwards
		addArgs(pod, "--cluster-version="+c.Status.ClusterVersion)
	}

	addIdentity(pod, r.IdentitySecretName)
	addPublicKeys(&j.Spec.Template, r.PublicKeys)
	return j
}

// RecoveryJob makes the survivor of status.recovery the only member of the new cluster.
func RecoveryJob(c *api.RaftCluster, d Defaults) *batchv1.Job {
	r := c.Status.Recovery
	j := memberJob(c, d, inheritedByJobs(c), RecoveryJobName(c), "new-cluster", r.Survivor, r.NewClusterID, "")
	addArgs(&j.Spec.Template.Spec, "--member-id="+r.SurvivorID)
	return j
}

// BackupJob takes a backup, whose field Target must be set, and then prunes the backups of its schedule.
func BackupJob(b *api.RaftBackup, keep api.KeepSpec, c *api.RaftCluster, d Defaults) *batchv1.Job {
	inherited := inheritedByJobs(c)
	inherited.Containers[0].Resources = backupResources(b.Spec, c.Spec.Resources)
	inherited.PriorityClassName = ""

	j := job(c, d, inherited, BackupJobName(b), "backup", "create", "--name="+b.Name, "--request-id="+string(b.UID))
	j.OwnerReferences = []metav1.OwnerReference{Controller(b, api.KindBackup)}
	j.Annotations[api.AnnotationPublicKey] = string(c.Status.Signing.PublicKey)
	pod := &j.Spec.Template.Spec

	// The image of the spec may be refused, queued or broken. This one is known to support the cluster version.
	pod.Containers[0].Image = cmp.Or(c.Status.Image, Image(c, d))
	if own := b.Spec.Resources; len(own.Requests)+len(own.Limits)+len(own.Claims) > 0 {
		pod.Containers[0].Resources = own
	}

	to := mountLocation(pod, b.Spec.Target.DirectoryOf(c.Namespace, c.Name), false)
	addArgs(pod, "--to="+to)
	addArgs(pod, "--signing-key="+mountSigningKey(pod, c))
	addClient(pod, c)
	addRecipients(pod, "--recipient=", b.Spec.Encryption)

	if rate := b.Spec.BytesPerSecond; rate != nil {
		addArgs(pod, fmt.Sprint("--bytes-per-second=", rate.Value()))
	}
	if b.Spec.Verify {
		addArgs(pod, "--verify")
		addVerifyStorage(pod, c, b.Spec.VerifyStorage)
		addIdentity(pod, b.Spec.Encryption.Identity())
	}
	if schedule := b.Labels[api.LabelSchedule]; schedule != "" {
		addArgs(pod, "--schedule="+schedule, fmt.Sprint("--keep=", keep.Count))
		addArgs(pod, fmt.Sprint("--keep-for=", keep.MaxAge.Or(0)))

		// A tool such as Velero may create this Job again days later, and Kubernetes runs it without the operator. Its
		// backup would push another one out of the schedule. Until the timeout a copy is like a retry.
		deadline := b.CreationTimestamp.Add(b.Spec.Timeout.Or(0))
		addArgs(pod, "--start-before="+deadline.UTC().Format(time.RFC3339))
	}
	return j
}

// addVerifyStorage requests the space for the restore that verifies a backup. Without a request the Pod may get a node
// that has no room, and fill its disk until the kubelet evicts Pods.
func addVerifyStorage(pod *corev1.PodSpec, c *api.RaftCluster, storage api.VerifyStorageSpec) {
	size := *cmp.Or(storage.Size, defaultVerifySize(c))
	if storage.StorageClassName != "" {
		scratch := slices.IndexFunc(pod.Volumes, func(v corev1.Volume) bool { return v.Name == "raftsman-scratch" })
		pod.Volumes[scratch].VolumeSource = temporaryClaim(c, storage.StorageClassName, size)
		return
	}

	own := &pod.Containers[0].Resources
	if limit, limited := own.Limits[corev1.ResourceEphemeralStorage]; limited {
		size = smaller(size, limit) // Kubernetes rejects a request above the limit
	}
	requests := corev1.ResourceList{corev1.ResourceEphemeralStorage: size}
	maps.Copy(requests, own.Requests)
	own.Requests = requests
}

// defaultVerifySize returns the space for a restore. While the store compacts its files, it has the old and the new
// files, so the data counts twice. The rest is for logs, and for the space that a store keeps free.
func defaultVerifySize(c *api.RaftCluster) *quantity.Quantity {
	bytes := int64(256 << 20)
	if data := c.Status.DataSize; data != nil {
		bytes += 2 * data.Value()
	}
	return quantity.NewQuantity(bytes, quantity.BinarySI)
}

// temporaryClaim returns a volume whose claim Kubernetes creates and deletes with the Pod of a Job. The claim lacks
// api.LabelCluster, which selects the claims of the members.
func temporaryClaim(c *api.RaftCluster, class string, size quantity.Quantity) corev1.VolumeSource {
	claim := &corev1.PersistentVolumeClaimTemplate{
		ObjectMeta: metav1.ObjectMeta{
			Labels:      merged(c.Spec.CommonMetadata.Labels, jobLabels(c)),
			Annotations: annotations(c, nil),
		},
		Spec: corev1.PersistentVolumeClaimSpec{
			AccessModes:      []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			StorageClassName: &class,
			Resources: corev1.VolumeResourceRequirements{
				Requests: corev1.ResourceList{corev1.ResourceStorage: size},
			},
		},
	}
	return corev1.VolumeSource{Ephemeral: &corev1.EphemeralVolumeSource{VolumeClaimTemplate: claim}}
}

// backupResources returns the default resources of a backup's container. A ResourceQuota rejects a Pod that lacks a
// request or a limit which the quota counts. The container therefore has requests, and a limit wherever the members
// have one. They are small, so that they fit into what the members leave of the quota.
func backupResources(b api.RaftBackupSpec, members corev1.ResourceRequirements) corev1.ResourceRequirements {
	requests := corev1.ResourceList{
		corev1.ResourceCPU:    quantity.MustParse("100m"),
		corev1.ResourceMemory: quantity.MustParse("128Mi"),
	}
	maxLimits := corev1.ResourceList{
		corev1.ResourceCPU:    quantity.MustParse("1"),
		corev1.ResourceMemory: quantity.MustParse("512Mi"),
	}
	if b.Verify { // a restore needs as much memory as a member
		maxLimits[corev1.ResourceMemory] = members.Limits[corev1.ResourceMemory]
	}

	limits := corev1.ResourceList{}
	for name, most := range maxLimits {
		if limit, ok := members.Limits[name]; ok {
			limits[name] = smaller(limit, most)
			requests[name] = smaller(limit, requests[name])
		}
	}
	return corev1.ResourceRequirements{Requests: requests, Limits: limits}
}

func smaller(a, b quantity.Quantity) quantity.Quantity {
	if a.Cmp(b) < 0 {
		return a
	}
	return b
}

// addClient gives a command the URLs of all members, and the certificate of root or, without TLS, its password.
func addClient(pod *corev1.PodSpec, c *api.RaftCluster) {
	var urls []string
	for _, m := range c.Status.Members {
		urls = append(urls, ClientURL(c, m.Name))
	}
	endpoints := strings.Join(urls, ",")
	if mode := c.Status.TLS.Clients; mode == api.TLSRequire || mode == api.TLSAllow {
		dir := mountSecret(pod, "client-secret", api.ObjectName(ClientSecretName(c.Name)))
		addArgs(pod, "--cacert="+dir+"/ca.crt", "--cert="+dir+"/tls.crt", "--key="+dir+"/tls.key")
		endpoints = strings.ReplaceAll(endpoints, "http://", "https://")
	} else if password, exists := c.Passwords()[api.RootUser]; exists {
		addRootPassword(pod, password)
	}
	addArgs(pod, "--endpoints="+endpoints)
}

func addRootPassword(pod *corev1.PodSpec, from api.PasswordSource) {
	source := &corev1.SecretKeySelector{
		LocalObjectReference: corev1.LocalObjectReference{Name: string(from.SecretName)},
		Key:                  string(from.Key),
	}
	variable := corev1.EnvVar{Name: "RAFTSMAN_PASSWORD", ValueFrom: &corev1.EnvVarSource{SecretKeyRef: source}}

	pod.Containers[0].Env = append(pod.Containers[0].Env, variable)
	addArgs(pod, "--user="+api.RootUser)
}

// Controller returns the reference to the controlling owner of an object. It does not block the owner's deletion, for
// which the operator would need a further permission.
func Controller(owner metav1.Object, kind string) metav1.OwnerReference {
	return metav1.OwnerReference{
		APIVersion: api.GroupVersion().String(),
		Kind:       kind,
		Name:       owner.GetName(),
		UID:        owner.GetUID(),
		Controller: new(true),
	}
}
