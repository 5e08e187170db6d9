package resource

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	kubelabels "k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/yaml"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// By default, a backup requests 100m CPU and 128Mi. If the members have limits, the backup gets limits of 1 CPU and
// 512Mi, or the members' memory limit if it verifies. It never gets more than the members.
func TestBackupResources(t *testing.T) {
	const (
		requests = "requests: {cpu: 100m, memory: 128Mi}"
		large    = "{limits: {cpu: 4, memory: 8Gi}}"
		small    = "{limits: {cpu: 50m, memory: 96Mi}, requests: {cpu: 50m, memory: 96Mi}}"
	)
	for _, c := range []struct{ name, backup, members, want string }{
		{"members without limits", "{}", "{}", "{" + requests + "}"},
		{"large members", "{}", large, "{" + requests + ", limits: {cpu: 1, memory: 512Mi}}"},
		{"small members", "{}", small, small},
		{"verify", "{verify: true}", large, "{" + requests + ", limits: {cpu: 1, memory: 8Gi}}"},
		{"verify without limits", "{verify: true}", "{}", "{" + requests + "}"},
	} {
		members := decode[corev1.ResourceRequirements](t, c.members)
		want := decode[corev1.ResourceRequirements](t, c.want)
		got := backupResources(decode[api.RaftBackupSpec](t, c.backup), members)
		if !equality.Semantic.DeepEqual(got, want) {
			t.Errorf("%s: got %s, want %s", c.name, &got, c.want)
		}
	}
}

// The resources in a RaftBackup take precedence over those in spec.jobPodTemplate.
func TestBackupResourcesOverrideJobTemplate(t *testing.T) {
	c := load(t, "testdata/archive.cr.yaml")
	c.Spec.JobPodTemplate = decode[api.PodTemplate](t,
		"spec: {containers: [{name: raftsman, resources: {limits: {memory: 3Gi}}}]}")

	for spec, want := range map[string]string{"{}": "3Gi", "resources: {limits: {memory: 1Gi}}": "1Gi"} {
		b := &api.RaftBackup{Spec: decode[api.RaftBackupSpec](t, spec)}
		b.Spec.Target = &c.Spec.Backup.Target

		got := BackupJob(b, api.KeepSpec{}, c, Defaults{}).Spec.Template.Spec.Containers[0].Resources
		if got.Limits.Memory().String() != want {
			t.Errorf("%s: got %s, want a limit of %s", spec, &got, want)
		}
	}
}

// Members and Jobs must get the same Azure location, and the label that makes Azure's webhook inject a token.
func TestAzureTarget(t *testing.T) {
	const (
		label    = "azure.workload.identity/use"
		location = "azblob://backups/team/default/archive?" +
			"ca=%2Frun%2Fraftsman%2Fca-secret%2Fca.crt&storageAccount=example"
	)
	c := load(t, "testdata/archive.cr.yaml")
	c.Spec.PodTemplate.Metadata.Labels = map[string]string{label: "true"}
	c.Spec.Backup.Target = decode[api.Location](t,
		"azure: {storageAccount: example, container: backups, prefix: team, caSecretName: ca}")
	b := &api.RaftBackup{Spec: api.RaftBackupSpec{Target: &c.Spec.Backup.Target}}

	for flag, pod := range map[string]corev1.PodTemplateSpec{
		"--archive=": StatefulSet(c, Defaults{}, Sizes{}).Spec.Template,
		"--to=":      BackupJob(b, api.KeepSpec{}, c, Defaults{}).Spec.Template,
	} {
		if args := pod.Spec.Containers[0].Args; !slices.Contains(args, flag+location) {
			t.Errorf("the arguments are %q, want %q among them", args, flag+location)
		}
		if got := pod.Labels[label]; got != "true" {
			t.Errorf("the Pod with %s has the label %s=%q, want true", flag, label, got)
		}
	}
}

// A backup requests disk space only if it is verified, either on the node or as a claim. The default size depends on
// the size of the data, not on the size of the members' volumes.
func TestVerifyStorage(t *testing.T) {
	c := load(t, "testdata/archive.cr.yaml")
	c.Status = decode[api.RaftClusterStatus](t, "{dataSize: 128Mi, volumeSize: 100Gi}")

	for _, x := range []struct{ spec, onNode, claim string }{
		// The default size is twice the data size plus 256Mi, which is 512Mi here.
		{"{}", "0", ""},
		{"{verifyStorage: {storageClassName: fast}}", "0", ""},
		{"{verify: true}", "512Mi", ""},
		{"{verify: true, verifyStorage: {size: 3Gi}}", "3Gi", ""},
		{"{verify: true, resources: {limits: {memory: 1Gi}}}", "512Mi", ""},
		{"{verify: true, resources: {requests: {ephemeral-storage: 2Gi}}}", "2Gi", ""},
		{"{verify: true, resources: {limits: {ephemeral-storage: 300Mi}}}", "300Mi", ""},
		{"{verify: true, verifyStorage: {storageClassName: fast}}", "0", "fast 512Mi"},
		{"{verify: true, verifyStorage: {storageClassName: fast, size: 3Gi}}", "0", "fast 3Gi"},
	} {
		b := &api.RaftBackup{Spec: decode[api.RaftBackupSpec](t, x.spec)}
		b.Spec.Target = &c.Spec.Backup.Target
		pod := BackupJob(b, api.KeepSpec{}, c, Defaults{}).Spec.Template.Spec

		claim := ""
		for _, v := range pod.Volumes {
			if v.Ephemeral != nil {
				spec := v.Ephemeral.VolumeClaimTemplate.Spec
				claim = *spec.StorageClassName + " " + spec.Resources.Requests.Storage().String()
			}
		}
		onNode := pod.Containers[0].Resources.Requests.StorageEphemeral().String()
		if onNode != x.onNode {
			t.Errorf("%s: ephemeral storage request = %s, want %s", x.spec, onNode, x.onNode)
		}
		if claim != x.claim {
			t.Errorf("%s: claim = %q, want %q", x.spec, claim, x.claim)
		}
	}
}

// If the operator rejected the image in the spec, a backup must use the image that the members run.
func TestBackupIgnoresRejectedImage(t *testing.T) {
	c := load(t, "testdata/archive.cr.yaml")
	c.Spec.Image, c.Status.Image = "raftsman:0.2.0", "raftsman:0.3.0"
	b := &api.RaftBackup{Spec: api.RaftBackupSpec{Target: &c.Spec.Backup.Target}}

	got := BackupJob(b, api.KeepSpec{}, c, Defaults{}).Spec.Template.Spec.Containers[0].Image
	if got != c.Status.Image {
		t.Errorf("backup image = %s, want the members' image %s", got, c.Status.Image)
	}
}

// A restore Job must have the members' anti-affinity, so that it does not bind a new volume where the member cannot
// run.
func TestRestoreInheritsAntiAffinity(t *testing.T) {
	c := load(t, "testdata/archive.cr.yaml")
	c.Spec.PodTemplate.Spec.Affinity = new(decode[corev1.Affinity](t,
		"podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: rack}]}"))

	got := RestoreJob(c, Defaults{}, "archive-0", c.InitialRestore()).Spec.Template.Spec.Affinity
	if !equality.Semantic.DeepEqual(got, c.Spec.PodTemplate.Spec.Affinity) {
		t.Errorf("the Job's affinity = %s, want %s", got, c.Spec.PodTemplate.Spec.Affinity)
	}
}

// The Job for an in-place restore must write to a standby directory, must not fall back to an empty cluster, and must
// keep the cluster version, so that it does not finalize an upgrade.
func TestRestoreInPlace(t *testing.T) {
	c := load(t, "testdata/archive.cr.yaml")
	source := c.InitialRestore()
	c.Spec.Bootstrap = api.BootstrapSpec{}
	c.Status.ClusterVersion = "0.2"
	c.Status.RestoreInPlace = &api.RestoreInPlaceStatus{OldClusterID: "0c", NewClusterID: "ab"}
	c.Status.RestoreInPlace.Phase = api.PhaseRunning

	args := strings.Join(RestoreJob(c, Defaults{}, "archive-0", source).Spec.Template.Spec.Containers[0].Args, " ")
	for text, want := range map[string]bool{
		"--cluster-id=ab ":      true,
		"/standby-0c-ab ":       true,
		"--cluster-version=0.2": true,
		"--or-empty":            false,
	} {
		if got := strings.Contains(args, text); got != want {
			t.Errorf("the arguments contain %q = %t, want %t; arguments: %s", text, got, want, args)
		}
	}
}

// Only a new cluster that will back up to the source of its restore waits for other writers. The period is no flag,
// which the image of release 0.2.0 would reject, and it does not count toward the restore's timeout.
func TestQuietPeriod(t *testing.T) {
	for name, test := range map[string]struct {
		change       func(*api.RaftCluster, *api.S3Location)
		want         string
		wantDeadline int64
	}{
		"the cluster's own directory": {func(*api.RaftCluster, *api.S3Location) {}, "1m30s", 690},
		"with other credentials": {
			func(_ *api.RaftCluster, from *api.S3Location) { from.CredentialsSecretName = "reader" }, "1m30s", 690,
		},
		"a long archive interval": {
			func(c *api.RaftCluster, _ *api.S3Location) { c.Spec.Backup.Archive.Interval = "1h" }, "5m0s", 900,
		},
		"a copy with its own prefix": {
			func(c *api.RaftCluster, _ *api.S3Location) { c.Spec.Backup.Target.S3.Prefix = "copy" }, "", 600,
		},
		"a clone": {func(c *api.RaftCluster, _ *api.S3Location) { c.Spec.Backup = nil }, "", 600},
		"in place": {func(c *api.RaftCluster, _ *api.S3Location) {
			c.Status.RestoreInPlace = &api.RestoreInPlaceStatus{OldClusterID: "0c", NewClusterID: "ab"}
			c.Status.RestoreInPlace.Phase = api.PhaseRunning
		}, "", 600},
	} {
		c := load(t, "testdata/archive.cr.yaml")
		r := c.InitialRestore()
		r.From = c.Spec.Backup.Target.DirectoryOf(c.Namespace, c.Name)
		test.change(c, r.From.S3)

		job := RestoreJob(c, Defaults{}, "archive-0", r)
		got := ""
		for _, variable := range job.Spec.Template.Spec.Containers[0].Env {
			if variable.Name == admin.QuietPeriodVariable {
				got = variable.Value
			}
		}
		if got != test.want {
			t.Errorf("%s: quiet period = %q, want %q", name, got, test.want)
		}
		if got := *job.Spec.ActiveDeadlineSeconds; got != test.wantDeadline {
			t.Errorf("%s: deadline = %d s, want %d s", name, got, test.wantDeadline)
		}
	}
}

// A clone's claims must have the clone label from the start, and its signing key must be deleted with it.
func TestClone(t *testing.T) {
	c := load(t, "testdata/archive.cr.yaml")
	c.Labels = map[string]string{api.LabelCloneOf: "demo"}
	c.Spec.Backup = nil

	claim := StatefulSet(c, Defaults{}, Sizes{}).Spec.VolumeClaimTemplates[0]
	if got := claim.Labels[api.LabelCloneOf]; got != "demo" {
		t.Errorf("claim label %s = %q, want demo", api.LabelCloneOf, got)
	}
	if owners := SigningSecret(c, nil, nil).OwnerReferences; len(owners) != 1 {
		t.Errorf("owners of the signing Secret = %v, want only the RaftCluster", owners)
	}
}

// spec.jobPodTemplate adds to the inherited volumes. Its node selector applies only to Jobs that do not mount a
// member's volume.
func TestJobTemplate(t *testing.T) {
	c := load(t, "testdata/archive.cr.yaml")
	c.Spec.PodTemplate.Spec = decode[corev1.PodSpec](t, `{nodeSelector: {pool: storage}, volumes: [{name: ca}], `+
		`containers: [{name: member, volumeMounts: [{name: ca, mountPath: /ca}]}]}`)
	c.Spec.JobPodTemplate.Spec = decode[corev1.PodSpec](t, `{nodeSelector: {pool: batch}, volumes: [{name: own}], `+
		`containers: [{name: raftsman, volumeMounts: [{name: own, mountPath: /own}]}]}`)
	b := &api.RaftBackup{Spec: api.RaftBackupSpec{Target: &c.Spec.Backup.Target}}

	for pool, pod := range map[string]corev1.PodSpec{
		"batch":   BackupJob(b, api.KeepSpec{}, c, Defaults{}).Spec.Template.Spec,
		"storage": RestoreJob(c, Defaults{}, "archive-0", c.InitialRestore()).Spec.Template.Spec,
	} {
		if got := pod.NodeSelector["pool"]; got != pool {
			t.Errorf("a Job runs in the pool %q, want %q", got, pool)
		}

		mounts := pod.Containers[0].VolumeMounts
		for i, name := range []string{"ca", "own"} {
			if got := pod.Volumes[i].Name; got != name {
				t.Errorf("Job in pool %s: volume %d = %s, want %s", pool, i, got, name)
			}
			if got := mounts[i].Name; got != name {
				t.Errorf("Job in pool %s: mount %d = %s, want %s", pool, i, got, name)
			}
		}
	}
}

func decode[T any](t *testing.T, text string) (value T) {
	t.Helper()
	if err := yaml.UnmarshalStrict([]byte(text), &value); err != nil {
		t.Fatal(err)
	}
	return value
}

// A backup must log in with root's password if, and only if, TLS is disabled.
func TestBackupUsesPasswordWithoutTLS(t *testing.T) {
	c := load(t, "testdata/archive.cr.yaml")
	c.Spec.Access = decode[[]api.AccessEntry](t, "[{user: root, password: {secretName: admin, key: p}}]")
	b := &api.RaftBackup{Spec: api.RaftBackupSpec{Target: &c.Spec.Backup.Target}}

	isPassword := func(v corev1.EnvVar) bool {
		return v.Name == "RAFTSMAN_PASSWORD" && v.ValueFrom.SecretKeyRef.Name == "admin"
	}
	for mode, want := range map[api.TLSMode]bool{api.TLSDisable: true, api.TLSAllow: false} {
		c.Status.TLS.Clients = mode
		got := BackupJob(b, api.KeepSpec{}, c, Defaults{}).Spec.Template.Spec.Containers[0]
		if has := slices.Contains(got.Args, "--user=root"); has != want {
			t.Errorf("TLS mode %s: has --user=root = %t, want %t; arguments: %q", mode, has, want, got.Args)
		}
		if has := slices.ContainsFunc(got.Env, isPassword); has != want {
			t.Errorf("TLS mode %s: has the password variable = %t, want %t; variables: %v", mode, has, want, got.Env)
		}
		verbatim := corev1.EnvVar{Name: "RAFTSMAN_VERBATIM_PASSWORD", Value: "true"}
		if has := slices.Contains(got.Env, verbatim); has != want {
			t.Errorf("TLS mode %s: keeps every byte of the password = %t, want %t", mode, has, want)
		}
	}
}

// Whichever member label a user's scheduling constraints select by, they must match the members but not Job Pods.
func TestMembersIgnoreJobs(t *testing.T) {
	c := load(t, "testdata/archive.cr.yaml")
	c.Spec.PodTemplate.Metadata.Labels = map[string]string{"app": "etcd"}
	b := &api.RaftBackup{Spec: api.RaftBackupSpec{Target: &c.Spec.Backup.Target}}
	member := StatefulSet(c, Defaults{}, Sizes{}).Spec.Template.Labels
	job := BackupJob(b, api.KeepSpec{}, c, Defaults{}).Spec.Template.Labels

	for key, value := range member {
		c.Spec.PodTemplate.Spec = decode[corev1.PodSpec](t, fmt.Sprintf(`{topologySpreadConstraints: [%[1]s],
			affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [%[1]s],
			preferredDuringSchedulingIgnoredDuringExecution: [{podAffinityTerm: %[1]s}]}}}`,
			fmt.Sprintf("{labelSelector: {matchLabels: {%s: %q}}}", key, value)))

		pod := memberPod(c, Defaults{})
		avoided := pod.Affinity.PodAntiAffinity
		for _, written := range []*metav1.LabelSelector{
			pod.TopologySpreadConstraints[0].LabelSelector,
			avoided.RequiredDuringSchedulingIgnoredDuringExecution[0].LabelSelector,
			avoided.PreferredDuringSchedulingIgnoredDuringExecution[0].PodAffinityTerm.LabelSelector,
		} {
			selector, err := metav1.LabelSelectorAsSelector(written)
			if err != nil {
				t.Fatal(err)
			}
			if !selector.Matches(kubelabels.Set(member)) {
				t.Errorf("selector %s does not match the member labels %v, want a match", selector, member)
			}
			if selector.Matches(kubelabels.Set(job)) {
				t.Errorf("selector %s matches the Job labels %v, want no match", selector, job)
			}
		}
	}
}

// The operator cannot narrow the selectors of users' budgets and Services, so the standard labels of Job Pods must
// differ from those of the members.
func TestJobLabelsDifferFromMemberLabels(t *testing.T) {
	c := load(t, "testdata/archive.cr.yaml")
	b := &api.RaftBackup{Spec: api.RaftBackupSpec{Target: &c.Spec.Backup.Target}}
	member := StatefulSet(c, Defaults{}, Sizes{}).Spec.Template.Labels
	job := BackupJob(b, api.KeepSpec{}, c, Defaults{}).Spec.Template.Labels
	for _, key := range []string{api.LabelCluster, api.LabelName, api.LabelInstance, api.LabelComponent} {
		if job[key] == member[key] {
			t.Errorf("Job label %s = %q, want it to differ from the members' label", key, job[key])
		}
	}
}

// Backup names of any length must produce valid and distinct Job names, even if they differ only in the last character.
func TestBackupJobNames(t *testing.T) {
	seen := map[string]bool{}
	for _, part := range []string{"aa", "a.", ".a", "a-"} {
		for n := range 63 {
			for _, last := range []string{"1", "2"} {
				b := &api.RaftBackup{}
				b.Name = "a" + strings.Repeat(part, n+1) + last

				name := BackupJobName(b)
				problems := append(validation.IsDNS1123Subdomain(name), validation.IsValidLabelValue(name)...)
				if len(problems) > 0 {
					t.Errorf("BackupJobName(%s) = %s, want a valid name: %v", b.Name, name, problems)
				}
				if seen[name] {
					t.Errorf("BackupJobName(%s) = %s, want a name that no other backup has", b.Name, name)
				}
				seen[name] = true
			}
		}
	}
}
