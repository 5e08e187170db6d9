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

// This file builds the Jobs for backups, restores and quorum-loss recovery. Each Job runs a raftsman command in the
// member image. Its Pod inherits most settings from spec.podTemplate, and spec.jobPodTemplate overrides them.

// JobRetries is how often Kubernetes retries a failed Job, after 10, 20 and 40 s. All the commands are safe to retry.
const JobRetries = 3

// ignoreDisruptions returns a policy under which a Pod that is drained, preempted or lost with its node does not use up
// a retry. Otherwise, an upgrade that drains one node after the other could fail a Job that has no fault.
func ignoreDisruptions() *batchv1.PodFailurePolicy {
	disrupted := batchv1.PodFailurePolicyOnPodConditionsPattern{
		Type:   corev1.DisruptionTarget,
		Status: corev1.ConditionTrue,
	}
	return &batchv1.PodFailurePolicy{Rules: []batchv1.PodFailurePolicyRule{{
		Action:          batchv1.PodFailurePolicyActionIgnore,
		OnPodConditions: []batchv1.PodFailurePolicyOnPodConditionsPattern{disrupted},
	}}}
}

// RestoreJobName returns the name of the cluster's restore Job.
func RestoreJobName(c *api.RaftCluster) string { return c.Name + "-restore" }

// RecoveryJobName returns the name of the cluster's recovery Job.
func RecoveryJobName(c *api.RaftCluster) string { return c.Name + "-recovery" }

// BackupJobName returns the name of the backup's Job. Kubernetes uses that name as a label value, so a name that is too
// long is truncated and ends in a hash of the full name.
func BackupJobName(b *api.RaftBackup) string {
	const suffix = "-backup"
	if len(b.Name)+len(suffix) <= validation.LabelValueMaxLength {
		return b.Name + suffix
	}

	end := fmt.Sprintf("-%.5x%s", sha256.Sum256([]byte(b.Name)), suffix)
	return strings.TrimRight(b.Name[:validation.LabelValueMaxLength-len(end)], ".-") + end
}

// jobLabels returns the labels that select the Pods of the cluster's Jobs.
func jobLabels(c *api.RaftCluster) map[string]string {
	return map[string]string{api.LabelJobOf: c.Name}
}

// inheritedByJobs returns the parts of the member Pod template that Jobs inherit: the identity, the security settings,
// the node selection, and the member container's environment and mounts. The result has one container, for the Job.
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

// withJobTemplate applies spec.jobPodTemplate to inherited, which comes from inheritedByJobs. Fields that the template
// sets replace the inherited ones. Variables, volumes and mounts are merged instead, because an inherited mount needs
// its volume. So are the security contexts (see security.go).
func withJobTemplate(c *api.RaftCluster, inherited *corev1.PodSpec) *corev1.PodSpec {
	own := c.Spec.JobPodTemplate.Spec
	container, _ := splitContainers(own.Containers, api.JobContainer)
	base := inherited.Containers[0]

	container.Env = mergeBy(base.Env, container.Env, func(v corev1.EnvVar) string { return v.Name })
	container.VolumeMounts = mergeBy(base.VolumeMounts, container.VolumeMounts,
		func(m corev1.VolumeMount) string { return m.MountPath })
	own.Volumes = mergeBy(inherited.Volumes, own.Volumes, func(v corev1.Volume) string { return v.Name })

	container.SecurityContext = mergeContainerSecurity(base.SecurityContext, container.SecurityContext)
	own.SecurityContext = mergePodSecurity(inherited.SecurityContext, own.SecurityContext)

	own.Containers = []corev1.Container{override(base, container)}
	return new(override(*inherited, own))
}

// mergeBy returns the elements of base whose key does not occur in changes, followed by changes.
func mergeBy[T any](base, changes []T, key func(T) string) []T {
	kept := slices.DeleteFunc(slices.Clone(base), func(old T) bool {
		return slices.ContainsFunc(changes, func(change T) bool { return key(change) == key(old) })
	})
	return append(kept, changes...)
}

// override returns a copy of the struct base in which every nonzero field of changes replaces the corresponding field.
func override[T any](base, changes T) T {
	to, from := reflect.ValueOf(&base).Elem(), reflect.ValueOf(changes)
	for i := range from.NumField() {
		if !from.Field(i).IsZero() {
			to.Field(i).Set(from.Field(i))
		}
	}
	return base
}

// jobTemplate returns the template of a Pod that runs the member image once, with args. inherited comes from
// inheritedByJobs.
func jobTemplate(c *api.RaftCluster, d Defaults, inherited *corev1.PodSpec, args ...string) corev1.PodTemplateSpec {
	spec := pod(c, d, withJobTemplate(c, inherited), api.JobContainer)
	spec.RestartPolicy = corev1.RestartPolicyNever
	// Keep the Pod from ever becoming ready. It has the labels of the member template, so a user's Service or
	// disruption budget may select it, but both ignore a Pod that is not ready.
	spec.ReadinessGates = []corev1.PodReadinessGate{{ConditionType: api.Group + "/never-ready"}}

	scratch := mount(&spec, "scratch", corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}, false)
	container := &spec.Containers[0]
	container.Args = args
	container.Env = append(container.Env, corev1.EnvVar{Name: "TMPDIR", Value: scratch})
	container.TerminationMessagePolicy = cmp.Or(container.TerminationMessagePolicy,
		corev1.TerminationMessageFallbackToLogsOnError)

	members, own := c.Spec.PodTemplate.Metadata, c.Spec.JobPodTemplate.Metadata
	all := labels(c, merged(members.Labels, own.Labels))
	maps.Copy(all, jobLabels(c))

	// Change the standard labels so that typical member selectors do not match. A disruption budget with maxUnavailable
	// allows no evictions at all while it selects a Job's Pod.
	delete(all, api.LabelCluster)
	all[api.LabelName] = "raftsman-job"
	all[api.LabelInstance] = c.Name + ".job" // cannot collide, because cluster names have no dots
	all[api.LabelComponent] = "job"
	all[api.LabelAuxiliary] = "job"

	return corev1.PodTemplateSpec{
		ObjectMeta: metav1.ObjectMeta{
			Labels:      all,
			Annotations: annotations(c, merged(members.Annotations, own.Annotations)),
		},
		Spec: spec,
	}
}

// job returns a Job for a result of jobTemplate. The command writes an admin.JobResult as its container's termination
// message.
func job(c *api.RaftCluster, name string, template corev1.PodTemplateSpec) *batchv1.Job {
	resultFile := cmp.Or(template.Spec.Containers[0].TerminationMessagePath, corev1.TerminationMessagePathDefault)
	addArgs(&template.Spec, "--result-file="+resultFile)

	j := &batchv1.Job{
		ObjectMeta: meta(c, name),
		Spec: batchv1.JobSpec{
			BackoffLimit:         new(int32(JobRetries)),
			PodFailurePolicy:     ignoreDisruptions(),
			PodReplacementPolicy: new(batchv1.Failed),
			Template:             template,
		},
	}
	j.Labels[api.LabelComponent] = "job"
	return j
}

// memberJob returns a Job that runs command on a stopped member's volume, to create a cluster with the given ID. If
// subdirectory is not empty, the command uses it as the data directory instead of the volume's root.
func memberJob(
	c *api.RaftCluster, d Defaults, inherited *corev1.PodSpec, name, command, member, clusterID, subdirectory string,
) *batchv1.Job {
	j := job(c, name, jobTemplate(c, d, inherited, command,
		"--initial-advertise-peer-urls=https://"+PeerAddress(c, member), "--cluster-id="+clusterID))
	claim := &corev1.PersistentVolumeClaimVolumeSource{ClaimName: ClaimName(member)}
	pod := &j.Spec.Template.Spec

	// The volume may be bound to a node or zone, so ignore the scheduling settings in spec.jobPodTemplate.
	pod.NodeName = inherited.NodeName
	pod.NodeSelector = inherited.NodeSelector
	pod.Affinity = inherited.Affinity
	pod.Tolerations = inherited.Tolerations

	dir := mount(pod, volume, corev1.VolumeSource{PersistentVolumeClaim: claim}, false)
	addArgs(pod, "--data-dir="+path.Join(dir, subdirectory))
	return j
}

// RestoreJob returns the Job that restores r onto the member's volume. r.From must be set. During an in-place restore,
// the Job leaves the member's current data alone and writes to a standby directory next to it.
func RestoreJob(c *api.RaftCluster, d Defaults, member string, r *api.RestoreSpec) *batchv1.Job {
	inherited := inheritedByJobs(c)
	if a := c.Spec.PodTemplate.Spec.Affinity; a != nil {
		// A new volume is bound where this Pod runs, so the Pod must run where the member is allowed to run.
		inherited.Affinity.PodAntiAffinity = a.PodAntiAffinity
	}

	clusterID, standby := c.Status.ClusterID, ""
	if inPlace := c.Status.RestoreInPlace; inPlace.InProgress() {
		clusterID = inPlace.NewClusterID
		standby = admin.StandbyName(inPlace.OldClusterID, clusterID)
	}

	j := memberJob(c, d, inherited, RestoreJobName(c), "restore", member, clusterID, standby)
	pod := &j.Spec.Template.Spec
	quiet := quietPeriod(c, r)
	from := mountLocation(pod, r.From, quiet == 0) // a claim is a write

	if quiet > 0 {
		variable := corev1.EnvVar{Name: admin.QuietPeriodVariable, Value: quiet.String()}
		pod.Containers[0].Env = append(pod.Containers[0].Env, variable)
	}
	if timeout := r.Timeout.Or(0); timeout > 0 {
		j.Spec.ActiveDeadlineSeconds = new(int64((quiet + timeout).Seconds()))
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
	if standby != "" && c.Status.ClusterVersion != "" { // keep an unfinalized upgrade reversible
		addArgs(pod, "--cluster-version="+c.Status.ClusterVersion)
	}

	addIdentity(pod, r.IdentitySecretName)
	addPublicKeys(&j.Spec.Template, r.PublicKeys)
	return j
}

// quietPeriod returns the quiet period with which the Job for r claims its source, or 0 if it claims nothing. Only a
// new cluster that will back up to the directory that it is restored from must own that directory.
func quietPeriod(c *api.RaftCluster, r *api.RestoreSpec) time.Duration {
	b := c.Spec.Backup
	if b == nil || c.Status.RestoreInPlace.InProgress() {
		return 0
	}
	if !sameDirectory(r.From, b.Target.DirectoryOf(c.Namespace, c.Name)) {
		return 0
	}
	return admin.QuietPeriod(b.Archive.Interval.Or(0))
}

// sameDirectory reports whether a and b refer to the same directory, even with different credentials or options.
func sameDirectory(a, b *api.Location) bool {
	same := func(x, y api.RelativePath) bool { return path.Clean(string(x)) == path.Clean(string(y)) }
	switch {
	case a.S3 != nil && b.S3 != nil:
		return a.S3.Endpoint == b.S3.Endpoint && a.S3.Bucket == b.S3.Bucket && same(a.S3.Prefix, b.S3.Prefix)
	case a.Azure != nil && b.Azure != nil:
		sameContainer := a.Azure.StorageAccount == b.Azure.StorageAccount && a.Azure.Container == b.Azure.Container
		return sameContainer && same(a.Azure.Prefix, b.Azure.Prefix)
	case a.Volume != nil && b.Volume != nil:
		return a.Volume.ClaimName == b.Volume.ClaimName && same(a.Volume.Path, b.Volume.Path)
	}
	return false
}

// RecoveryJob returns the Job that recovers from quorum loss. It makes the surviving member in status.recovery the only
// member of a new cluster.
func RecoveryJob(c *api.RaftCluster, d Defaults) *batchv1.Job {
	r := c.Status.Recovery
	j := memberJob(c, d, inheritedByJobs(c), RecoveryJobName(c), "new-cluster", r.Survivor, r.NewClusterID, "")
	addArgs(&j.Spec.Template.Spec, "--member-id="+r.SurvivorID)
	return j
}

// backupTemplate returns the template of a Pod that runs a backup command, with the resources for the backup b.
func backupTemplate(c *api.RaftCluster, d Defaults, b api.RaftBackupSpec, args ...string) corev1.PodTemplateSpec {
	inherited := inheritedByJobs(c)
	inherited.Containers[0].Resources = backupResources(b, c.Spec.Resources)
	inherited.PriorityClassName = ""

	template := jobTemplate(c, d, inherited, args...)
	container := &template.Spec.Containers[0]

	// Prefer the image in the status, which is known to support the cluster version. The image in the spec may be
	// rejected, broken, or still waiting for its rollout.
	container.Image = cmp.Or(c.Status.Image, Image(c, d))
	if own := b.Resources; len(own.Requests)+len(own.Limits)+len(own.Claims) > 0 {
		container.Resources = own
	}
	return template
}

// mountTarget mounts a backup target for writing, and returns the location of the cluster's directory in it.
func mountTarget(pod *corev1.PodSpec, c *api.RaftCluster, d Defaults, target *api.Location) string {
	location := mountLocation(pod, target.DirectoryOf(c.Namespace, c.Name), false)
	if v := target.Volume; v != nil && v.ClaimName == ArchiveClaim(c) {
		if member := memberPod(c, d); !differsOnlyInUser(&member, pod) {
			skipRecursiveChown(pod)
		}
	}
	return location
}

// BackupJob returns the Job that takes backup b and, for a scheduled backup, prunes old backups according to keep.
// b.Spec.Target must be set.
func BackupJob(b *api.RaftBackup, keep api.KeepSpec, c *api.RaftCluster, d Defaults) *batchv1.Job {
	template := backupTemplate(c, d, b.Spec, "backup", "create", "--name="+b.Name, "--request-id="+string(b.UID))
	j := job(c, BackupJobName(b), template)
	j.OwnerReferences = []metav1.OwnerReference{Controller(b, api.KindBackup)}
	j.Annotations[api.AnnotationPublicKey] = string(c.Status.Signing.PublicKey)
	pod := &j.Spec.Template.Spec

	addArgs(pod, "--to="+mountTarget(pod, c, d, b.Spec.Target))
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

		// A tool such as Velero may recreate this Job days later, and Kubernetes would run it without the operator.
		// That backup would cause a real scheduled backup to be pruned, so give the Job a deadline. Before the
		// deadline, a copy is no different from a retry.
		deadline := b.CreationTimestamp.Add(b.Spec.Timeout.Or(0))
		addArgs(pod, "--start-before="+deadline.UTC().Format(time.RFC3339))
	}
	return j
}

// addVerifyStorage requests disk space for the test restore that verifies a backup. Without a request, the Pod could
// land on a node with too little space, and fill its disk until the kubelet evicts Pods.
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

// defaultVerifySize returns the disk space for a test restore. It counts the data twice, because the store keeps both
// the old and the new files while it compacts them. The remainder is for logs and for the store's free-space reserve.
func defaultVerifySize(c *api.RaftCluster) *quantity.Quantity {
	bytes := int64(256 << 20)
	if data := c.Status.DataSize; data != nil {
		bytes += 2 * data.Value()
	}
	return quantity.NewQuantity(bytes, quantity.BinarySI)
}

// temporaryClaim returns an ephemeral volume, whose claim Kubernetes creates and deletes together with the Job's Pod.
// The claim does not have api.LabelCluster, because that label selects the members' claims.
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

// backupResources returns the default resources for a backup container. A ResourceQuota rejects a Pod that lacks a
// request or limit that the quota tracks. The container therefore always has requests, and has a limit for each
// resource for which the members have one. The values are small, so that they fit into the quota that the members leave
// unused.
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

// addClient adds the flags for connecting to all members as the root user. It uses root's client certificate, or root's
// password if TLS is disabled.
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
	// Every byte of the Secret belongs to the password. Earlier images would reject the flag, but ignore its variable.
	verbatim := corev1.EnvVar{Name: "RAFTSMAN_VERBATIM_PASSWORD", Value: "true"}

	pod.Containers[0].Env = append(pod.Containers[0].Env, variable, verbatim)
	addArgs(pod, "--user="+api.RootUser)
}

// Controller returns a controller reference to owner. It does not set blockOwnerDeletion, which would require an
// additional permission.
func Controller(owner metav1.Object, kind string) metav1.OwnerReference {
	return metav1.OwnerReference{
		APIVersion: api.GroupVersion().String(),
		Kind:       kind,
		Name:       owner.GetName(),
		UID:        owner.GetUID(),
		Controller: new(true),
	}
}
