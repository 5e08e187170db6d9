package resource

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	api "raftsman.dev/api/v1beta1"
)

const onRootMismatch = corev1.FSGroupChangeOnRootMismatch

// archivingToVolume returns a cluster that archives to a volume, with the given changes to its spec.
func archivingToVolume(t *testing.T, changes ...func(*api.RaftCluster)) *api.RaftCluster {
	t.Helper()
	c := load(t, "testdata/archive.cr.yaml")
	c.Spec.Image = "localhost/raftsman:0.2.0"
	c.Spec.Backup.Target = api.Location{Volume: &api.VolumeLocation{ClaimName: "backups"}}
	for _, change := range changes {
		change(c)
	}
	return c
}

func runAs(user, group int64) func(*api.RaftCluster) {
	return func(c *api.RaftCluster) {
		c.Spec.PodTemplate.Spec.SecurityContext = &corev1.PodSecurityContext{RunAsUser: &user, FSGroup: &group}
	}
}

func withoutArchive(c *api.RaftCluster) { c.Spec.Backup.Archive.Enabled = new(false) }

// Members that mount an archive skip the kubelet's recursive chown, unless that would restart them or lock them out.
func TestMembersSkipRecursiveChown(t *testing.T) {
	type templates = []corev1.PodTemplateSpec
	template := func(recursive bool, changes ...func(*api.RaftCluster)) corev1.PodTemplateSpec {
		d := Defaults{RecursiveChown: recursive}
		return StatefulSet(archivingToVolume(t, changes...), d, Sizes{}).Spec.Template
	}
	unchanged := func(*api.RaftCluster) {}
	upgrade := func(c *api.RaftCluster) { c.Spec.Image = "localhost/raftsman:0.3.0" }
	restart := func(c *api.RaftCluster) { c.Annotations = map[string]string{api.AnnotationRestartedAt: "now"} }
	always := func(c *api.RaftCluster) {
		policy := corev1.FSGroupChangeAlways
		c.Spec.PodTemplate.Spec.SecurityContext = &corev1.PodSecurityContext{FSGroupChangePolicy: &policy}
	}
	containerUser := func(c *api.RaftCluster) {
		c.Spec.PodTemplate.Spec.Containers[1].SecurityContext = &corev1.SecurityContext{RunAsUser: new(int64(1001))}
	}
	earlier, current := template(true), template(false)

	for name, test := range map[string]struct {
		existing templates
		change   func(*api.RaftCluster)
		want     corev1.PodFSGroupChangePolicy
	}{
		"a new cluster":                    {nil, unchanged, onRootMismatch},
		"no change":                        {templates{current}, unchanged, onRootMismatch},
		"no archive":                       {nil, withoutArchive, ""},
		"the archive is enabled":           {templates{template(true, withoutArchive)}, unchanged, onRootMismatch},
		"the spec has a policy":            {nil, always, corev1.FSGroupChangeAlways},
		"the policy was left out":          {templates{earlier}, unchanged, ""},
		"the members are upgraded":         {templates{earlier}, upgrade, onRootMismatch},
		"that upgrade is half done":        {templates{template(false, upgrade), earlier}, upgrade, onRootMismatch},
		"that upgrade is rolled back":      {templates{template(false, upgrade), earlier}, unchanged, ""},
		"a restart is requested":           {templates{earlier}, restart, onRootMismatch},
		"the user and the group change":    {templates{current}, runAs(1001, 1001), onRootMismatch},
		"only the user changes":            {templates{current}, runAs(1001, userID), ""},
		"only the container's user is new": {templates{current}, containerUser, ""},
		"the user has changed":             {templates{template(true, containerUser)}, containerUser, ""},
	} {
		t.Run(name, func(t *testing.T) {
			c := archivingToVolume(t, test.change)
			d := Defaults{RecursiveChown: NeedsRecursiveChown(c, Defaults{}, test.existing)}
			security := StatefulSet(c, d, Sizes{}).Spec.Template.Spec.SecurityContext
			if got := ptr.Deref(security.FSGroupChangePolicy, ""); got != test.want {
				t.Errorf("fsGroupChangePolicy = %q, want %q", got, test.want)
			}
		})
	}
}

// A backup Job skips the recursive chown of the archive's volume, unless it needs that to prune another user's files.
func TestBackupsSkipRecursiveChown(t *testing.T) {
	otherUser := func(c *api.RaftCluster) {
		c.Spec.JobPodTemplate.Spec.SecurityContext = &corev1.PodSecurityContext{
			RunAsUser: new(int64(1001)),
			FSGroup:   new(int64(userID)),
		}
	}
	for name, test := range map[string]struct {
		cluster *api.RaftCluster
		claim   api.ObjectName
		want    corev1.PodFSGroupChangePolicy
	}{
		"the archive's volume": {archivingToVolume(t), "backups", onRootMismatch},
		"the spec's user":      {archivingToVolume(t, runAs(1001, 1001)), "backups", onRootMismatch},
		"another volume":       {archivingToVolume(t), "other", ""},
		"no archive":           {archivingToVolume(t, withoutArchive), "backups", ""},
		"another user":         {archivingToVolume(t, otherUser), "backups", ""},
	} {
		t.Run(name, func(t *testing.T) {
			b := &api.RaftBackup{}
			b.Spec.Target = &api.Location{Volume: &api.VolumeLocation{ClaimName: test.claim}}
			security := BackupJob(b, api.KeepSpec{}, test.cluster, Defaults{}).Spec.Template.Spec.SecurityContext
			if got := ptr.Deref(security.FSGroupChangePolicy, ""); got != test.want {
				t.Errorf("fsGroupChangePolicy = %q, want %q", got, test.want)
			}
		})
	}
}
