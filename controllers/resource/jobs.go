package resource

import (
	"fmt"
	"maps"
	"strings"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	api "raftsman.dev/api/v1alpha1"
)

// JobContainer is the name of the container of every Job. Its termination message is an admin.JobResult.
const JobContainer = "raftsman"

// jobRetries is how often Kubernetes repeats a failed command, after 10, 20 and 40 s. All commands can be repeated.
const jobRetries = 3

// RestoreJobName returns the name of the Job of a restore.
func RestoreJobName(c *api.RaftCluster) string { return c.Name + "-restore" }

// RecoveryJobName returns the name of the Job of a recovery.
func RecoveryJobName(c *api.RaftCluster) string { return c.Name + "-recovery" }

// BackupJobName returns the name of the Job of a backup.
func BackupJobName(b *api.RaftBackup) string { return b.Name + "-backup" }

// jobLabels select the Pods of a cluster's Jobs.
func jobLabels(c *api.RaftCluster) map[string]string {
	return map[string]string{api.LabelJobOf: c.Name}
}

// job returns a Job that runs a command of the members' image, with their identity, restrictions and nodes.
func job(c *api.RaftCluster, d Defaults, name string, args ...string) *batchv1.Job {
	spec := pod(c, d)
	spec.RestartPolicy = corev1.RestartPolicyNever
	spec.TopologySpreadConstraints = nil
	spec.Affinity = nil
	// The Pod has spec.labels, by which a Service or a disruption budget of the user may select the members. Both
	// ignore a Pod that is not ready.
	spec.ReadinessGates = []corev1.PodReadinessGate{{ConditionType: api.Group + "/never-ready"}}
	if a := c.Spec.Affinity; a != nil {
		spec.Affinity = &corev1.Affinity{NodeAffinity: a.NodeAffinity}
	}

	spec.Containers = []corev1.Container{{
		Name:                     JobContainer,
		Image:                    Image(c, d),
		ImagePullPolicy:          c.Spec.ImagePullPolicy,
		SecurityContext:          security(c),
		Resources:                c.Spec.Resources,
		Args:                     append(args, "--result-file="+corev1.TerminationMessagePathDefault),
		TerminationMessagePolicy: corev1.TerminationMessageFallbackToLogsOnError,
	}}
	scratch := mount(&spec, "scratch", corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}, false)
	spec.Containers[0].Env = []corev1.EnvVar{{Name: "TMPDIR", Value: scratch}}

	all := labels(c, c.Spec.Labels)
	delete(all, api.LabelCluster)
	all[api.LabelComponent] = "job"
	maps.Copy(all, jobLabels(c))

	j := &batchv1.Job{
		ObjectMeta: meta(c, name),
		Spec: batchv1.JobSpec{
			BackoffLimit:         new(int32(jobRetries)),
			PodReplacementPolicy: new(batchv1.Failed),
			Template: corev1.PodTemplateSpec{
				ObjectMeta: metav1.ObjectMeta{Labels: all, Annotations: c.Spec.Annotations},
				Spec:       spec,
			},
		},
	}
	j.Labels[api.LabelComponent] = "job"
	return j
}

// memberJob returns a Job on the volume of a stopped member, which creates the cluster with an ID.
func memberJob(c *api.RaftCluster, d Defaults, name, command, member, clusterID string) *batchv1.Job {
	j := job(c, d, name, command, "--advertise-peer="+PeerAddress(c, member), "--cluster-id="+clusterID)
	claim := &corev1.PersistentVolumeClaimVolumeSource{ClaimName: ClaimName(member)}
	pod := &j.Spec.Template.Spec
	dir := mount(pod, volume, corev1.VolumeSource{PersistentVolumeClaim: claim}, false)
	addArgs(pod, "--data-dir="+dir)
	return j
}

// RestoreJob restores spec.restore, whose field From must be set, onto the volume of a member.
func RestoreJob(c *api.RaftCluster, d Defaults, member string) *batchv1.Job {
	j := memberJob(c, d, RestoreJobName(c), "restore", member, c.Status.ClusterID)
	pod, r := &j.Spec.Template.Spec, c.Spec.Restore
	from := mountLocation(pod, *r.From, true)

	addArgs(pod,
		"--name="+member,
		"--managed",
		"--download-dir=$(TMPDIR)",
		"--from="+from,
		"--from-cluster="+string(r.ClusterID),
		"--backup="+string(r.Backup),
		"--file="+string(r.File),
		"--time="+r.Time,
		fmt.Sprint("--revision=", r.Revision),
		fmt.Sprint("--keep-revision=", r.KeepRevision),
	)

	addIdentity(pod, r.IdentitySecret)
	return j
}

// RecoveryJob makes the survivor of status.recovery the only member of the new cluster.
func RecoveryJob(c *api.RaftCluster, d Defaults) *batchv1.Job {
	r := c.Status.Recovery
	j := memberJob(c, d, RecoveryJobName(c), "new-cluster", r.Survivor, r.NewClusterID)
	addArgs(&j.Spec.Template.Spec, "--member-id="+r.SurvivorID)
	return j
}

// BackupJob takes a backup, and then prunes those of its schedule.
func BackupJob(b *api.RaftBackup, keep api.KeepSpec, c *api.RaftCluster, d Defaults) *batchv1.Job {
	j := job(c, d, BackupJobName(b), "backup", "create", "--name="+b.Name, "--request-id="+string(b.UID))
	j.OwnerReferences = []metav1.OwnerReference{Controller(b, api.KindBackup)}
	pod := &j.Spec.Template.Spec
	pod.Containers[0].Resources, pod.PriorityClassName = b.Spec.Resources, ""

	to := mountLocation(pod, b.Spec.Target, false)
	bytesPerSecond := int64(ptr.Deref(b.Spec.MiBPerSecond, 0)) << 20
	addArgs(pod, "--to="+to, fmt.Sprint("--bytes-per-second=", bytesPerSecond))
	addClient(pod, c)

	for _, key := range b.Spec.Recipients {
		addArgs(pod, "--recipient="+key)
	}
	if b.Spec.Verify {
		addArgs(pod, "--verify")
		addIdentity(pod, b.Spec.IdentitySecret)
	}
	schedule := b.Labels[api.LabelSchedule]
	switch {
	case schedule != "":
		addArgs(pod, "--schedule="+schedule, fmt.Sprint("--keep=", keep.Count),
			fmt.Sprintf("--keep-for=%dh", 24*keep.Days))
	case b.Labels[api.LabelArchive] != "":
		addArgs(pod, "--schedule=*") // backup.AnySchedule
	}
	return j
}

// addClient gives a command the URLs of all members, and the certificate of root.
func addClient(pod *corev1.PodSpec, c *api.RaftCluster) {
	var urls []string
	for _, m := range c.Status.Members {
		urls = append(urls, ClientURL(c, m.Name))
	}
	endpoints := strings.Join(urls, ",")
	if mode := c.Status.TLS.Clients; mode == api.TLSRequire || mode == api.TLSAllow {
		dir := mountSecret(pod, "client-secret", api.ObjectName(c.Name+"-client"))
		addArgs(pod, "--cacert="+dir+"/ca.crt", "--cert="+dir+"/tls.crt", "--key="+dir+"/tls.key")
		endpoints = strings.ReplaceAll(endpoints, "http://", "https://")
	}
	addArgs(pod, "--endpoints="+endpoints)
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
