package resource

import (
	"flag"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	quantity "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	api "raftsman.dev/api/v1beta1"
)

// rewrite updates the golden files: go test ./controllers/resource -args -rewrite.
var rewrite = flag.Bool("rewrite", false, "rewrite the golden files")

func TestGolden(t *testing.T) {
	samples, err := filepath.Glob("testdata/*.cr.yaml")
	if err != nil || len(samples) == 0 {
		t.Fatalf("found no testdata/*.cr.yaml files (error: %v)", err)
	}
	for _, sample := range samples {
		t.Run(filepath.Base(sample), func(t *testing.T) {
			defaults := Defaults{
				Image:             "localhost/raftsman:0.2.0",
				NetworkPolicies:   true,
				OperatorNamespace: "raftsman-system",
			}
			objects, err := All(load(t, sample), defaults, Sizes{Replicas: 2, MinAvailable: 1})
			if err != nil {
				t.Fatal(err)
			}
			checkGolden(t, strings.TrimSuffix(sample, ".cr.yaml")+".golden.yaml", objects...)
		})
	}
}

func TestGoldenJobs(t *testing.T) {
	c, d := load(t, "testdata/archive.cr.yaml"), Defaults{Image: "localhost/raftsman:0.2.0"}
	b := &api.RaftBackup{Spec: api.RaftBackupSpec{
		Target:         &c.Spec.Backup.Target,
		Encryption:     c.Spec.Backup.Encryption,
		Verify:         true,
		BytesPerSecond: new(quantity.MustParse("4Gi")),
	}}

	b.Name = "daily-20261224030000"
	b.CreationTimestamp.Time = time.Date(2026, 12, 24, 3, 0, 0, 0, time.UTC)
	b.Spec.Timeout = "12h"
	b.UID = "00000000-0000-0000-0000-000000000004"
	b.Labels = map[string]string{api.LabelSchedule: "daily"}
	checkGolden(t, "testdata/jobs.golden.yaml", RestoreJob(c, d, "archive-0", c.InitialRestore()), RecoveryJob(c, d),
		BackupJob(b, api.KeepSpec{Count: 7, MaxAge: "720h"}, c, d))
}

// checkGolden compares objects with a golden file.
func checkGolden[T any](t *testing.T, golden string, objects ...T) {
	t.Helper()
	var out strings.Builder
	for _, o := range objects {
		text, err := yaml.Marshal(o)
		if err != nil {
			t.Fatal(err)
		}
		out.WriteString("---\n" + string(text))
	}

	if *rewrite {
		if err := os.WriteFile(golden, []byte(out.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if out.String() != string(want) {
		t.Errorf("%s differs; look at the diff after: go test ./controllers/resource -args -rewrite\n%s",
			golden, out.String())
	}
}

func load(t *testing.T, file string) *api.RaftCluster {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	c := &api.RaftCluster{}
	if err := yaml.UnmarshalStrict(text, c); err != nil {
		t.Fatal(err)
	}
	return c
}

// WithRetention must add the cluster label to a claim, and remove the label app.kubernetes.io/instance, which would
// make Argo CD prune the claim. If an admission policy puts the same value back, the label must stay, so that the two
// do not fight forever. HasRetention reports whether WithRetention has nothing left to change.
func TestRetentionLabels(t *testing.T) {
	c := load(t, "testdata/demo.cr.yaml")
	claim := &corev1.PersistentVolumeClaim{}
	checkHasRetention := func(state string, want bool) {
		t.Helper()
		if got := HasRetention(c, claim); got != want {
			t.Errorf("%s: HasRetention = %t, want %t", state, got, want)
		}
	}
	checkHasRetention("without labels", false)

	claim = WithRetention(c, claim)
	if got := claim.Labels[api.LabelCluster]; got != "demo" {
		t.Errorf("cluster label = %q, want demo", got)
	}
	checkHasRetention("after adding the cluster label", true)

	// An instance label is removed.
	claim.Labels[api.LabelInstance] = "team-a"
	checkHasRetention("with an instance label", false)

	claim = WithRetention(c, claim)
	if got, ok := claim.Labels[api.LabelInstance]; ok {
		t.Errorf("instance label = %q, want it removed", got)
	}
	checkHasRetention("after removing the instance label", true)
	if InstanceLabelRestored(claim) {
		t.Error("after removing the instance label: InstanceLabelRestored = true, want false")
	}

	// If an admission policy restores the same value, the label stays.
	claim.Labels[api.LabelInstance] = "team-a"
	checkHasRetention("with the restored instance label", true)
	if !InstanceLabelRestored(claim) {
		t.Error("with the restored instance label: InstanceLabelRestored = false, want true")
	}

	// A different value is removed again.
	claim.Labels[api.LabelInstance] = "other"
	checkHasRetention("with a different instance label", false)
}

// An existing claim must get the labels and annotations that are later added to the claim template.
func TestClaimTemplate(t *testing.T) {
	for _, added := range []string{"{labels: {a: b}}", "{annotations: {a: b}}"} {
		c := load(t, "testdata/demo.cr.yaml")
		claim := Claim(c, "demo-0", quantity.Quantity{})
		c.Spec.Storage.ClaimTemplate.Metadata = decode[api.Metadata](t, added)
		if HasRetention(c, claim) {
			t.Errorf("%s: HasRetention before the update = true, want false", added)
		}

		claim = WithRetention(c, claim)
		if got := claim.Labels["a"] + claim.Annotations["a"]; got != "b" {
			t.Errorf("%s: value of key a on the claim = %q, want b", added, got)
		}
		if !HasRetention(c, claim) {
			t.Errorf("%s: HasRetention after the update = false, want true", added)
		}
	}
}

// Kubernetes makes the StatefulSet an owner of its claims if a user edits its retention policy. WithRetention must
// remove that owner, and keep all others.
func TestStatefulSetOwnsNoClaim(t *testing.T) {
	c := load(t, "testdata/demo.cr.yaml")
	other := metav1.OwnerReference{Kind: "ConfigMap", Name: c.Name}
	claim := WithRetention(c, &corev1.PersistentVolumeClaim{})
	claim.OwnerReferences = []metav1.OwnerReference{{Kind: "StatefulSet", Name: c.Name}, other}

	if HasRetention(c, claim) {
		t.Error("HasRetention = true for a claim that the StatefulSet owns, want false")
	}
	if got := WithRetention(c, claim).OwnerReferences; len(got) != 1 || got[0] != other {
		t.Errorf("the owners are %v, want only %v", got, other)
	}
}

// A disabled budget must select no Pod and require none, because alerts compare those two numbers.
func TestDisabledBudgetSelectsNoPod(t *testing.T) {
	c := load(t, "testdata/demo.cr.yaml")
	c.Spec.DisruptionBudget.Enabled = new(false)
	b := DisruptionBudget(c, 2)
	if b.Spec.Selector != nil {
		t.Errorf("disabled budget: Selector = %v, want nil", b.Spec.Selector)
	}
	if b.Spec.MinAvailable != nil {
		t.Errorf("disabled budget: spec.minAvailable = %v, want nil", b.Spec.MinAvailable)
	}
}

// MinAvailable returns the number that was passed to DisruptionBudget, whether or not the budget is enabled.
func TestMinAvailableReadsStoredNumber(t *testing.T) {
	c := load(t, "testdata/demo.cr.yaml")
	c.Spec.DisruptionBudget.Enabled = new(false)
	disabled := DisruptionBudget(c, 2)
	c.Spec.DisruptionBudget.Enabled = nil
	enabled := DisruptionBudget(c, 2)

	for _, b := range []*policyv1.PodDisruptionBudget{disabled, enabled} {
		if got := MinAvailable(b); got == nil {
			t.Errorf("MinAvailable(%+v) = nil, want 2", b.Spec)
		} else if *got != 2 {
			t.Errorf("MinAvailable(%+v) = %d, want 2", b.Spec, *got)
		}
	}

	// A maxUnavailable that another client has set is not the operator's number.
	edited := DisruptionBudget(c, 2)
	edited.Spec.MinAvailable, edited.Spec.MaxUnavailable = nil, edited.Spec.MinAvailable
	if got := MinAvailable(edited); got != nil {
		t.Errorf("MinAvailable of an edited budget = %d, want nil", *got)
	}
}

// The IP family policy must always be set, because Kubernetes keeps a Service dual-stack if the field is merely
// removed.
func TestIPFamilyPolicyIsAlwaysSet(t *testing.T) {
	c := load(t, "testdata/demo.cr.yaml")
	both := corev1.IPFamilyPolicyPreferDualStack
	for want, spec := range map[corev1.IPFamilyPolicy]*corev1.IPFamilyPolicy{
		corev1.IPFamilyPolicySingleStack: nil,
		both:                             &both,
	} {
		c.Spec.ServiceTemplate.Spec.IPFamilyPolicy = spec
		for _, s := range []*corev1.Service{ClientService(c), PeerService(c)} {
			if p := s.Spec.IPFamilyPolicy; p == nil || *p != want {
				t.Errorf("Service %s has the policy %v, want %s", s.Name, p, want)
			}
		}
	}
}

// KeepSecrets must preserve existing pull secrets, and report completeness only if all desired ones are present.
func TestKeepSecretsPreservesExistingSecrets(t *testing.T) {
	list := func(names ...string) *corev1.ServiceAccount {
		a := &corev1.ServiceAccount{}
		for _, n := range names {
			a.ImagePullSecrets = append(a.ImagePullSecrets, corev1.LocalObjectReference{Name: n})
		}
		return a
	}
	for _, c := range []struct {
		desired, live, merged *corev1.ServiceAccount
		complete              bool
	}{
		// In the last case nothing is desired, so the field stays unset.
		{list("ours"), list("theirs"), list("theirs", "ours"), false},
		{list("ours"), list("ours", "theirs"), list("ours", "theirs"), true},
		{list("ours"), list(), list("ours"), false},
		{list(), list("theirs"), list(), true},
	} {
		live := c.live.ImagePullSecrets
		if got := KeepSecrets(c.desired, c.live); got != c.complete {
			t.Errorf("live secrets %v: KeepSecrets = %t, want %t", live, got, c.complete)
		}
		if !reflect.DeepEqual(c.desired, c.merged) {
			t.Errorf("live secrets %v: merged secrets = %v, want %v",
				live, c.desired.ImagePullSecrets, c.merged.ImagePullSecrets)
		}
	}
}

// Selectors must use only the cluster label. Users and tools overwrite app.kubernetes.io/instance, and the Services
// must still select the members then.
func TestSelectorsNeedOneLabel(t *testing.T) {
	c := load(t, "testdata/demo.cr.yaml")
	own := map[string]string{api.LabelCluster: "demo"}
	for what, selector := range map[string]map[string]string{
		"client Service": ClientService(c).Spec.Selector,
		"peer Service":   PeerService(c).Spec.Selector,
		"budget":         DisruptionBudget(c, 2).Spec.Selector.MatchLabels,
		"StatefulSet":    StatefulSet(c, Defaults{}, Sizes{}).Spec.Selector.MatchLabels,
	} {
		if !maps.Equal(selector, own) {
			t.Errorf("the %s selects %v, want %v", what, selector, own)
		}
	}
}

func TestChecksumDetectsRemovedField(t *testing.T) {
	c := load(t, "testdata/demo.cr.yaml")
	c.Spec.PodTemplate.Spec.NodeSelector = map[string]string{"disk": "fast"}
	before := statefulSetChecksum(t, c)
	c.Spec.PodTemplate.Spec.NodeSelector = nil
	if statefulSetChecksum(t, c) == before {
		t.Errorf("checksum after removing the node selector = %s, want it to change", before)
	}
}

// statefulSetChecksum returns the checksum annotation of the cluster's StatefulSet.
func statefulSetChecksum(t *testing.T, c *api.RaftCluster) string {
	t.Helper()
	objects, err := All(c, Defaults{Image: "i"}, Sizes{})
	if err != nil {
		t.Fatal(err)
	}
	set := objects[len(objects)-1] // without a NetworkPolicy, the StatefulSet comes last
	return set.GetAnnotations()[api.AnnotationChecksum]
}

func TestSpreadFillsInTheSelector(t *testing.T) {
	c := load(t, "testdata/demo.cr.yaml")
	c.Spec.PodTemplate.Spec.TopologySpreadConstraints = []corev1.TopologySpreadConstraint{
		{MaxSkew: 1, TopologyKey: "rack", WhenUnsatisfiable: corev1.DoNotSchedule},
	}
	got := StatefulSet(c, Defaults{}, Sizes{Replicas: 3}).Spec.Template.Spec.TopologySpreadConstraints
	if len(got) != 1 {
		t.Fatalf("constraints = %+v, want 1", got)
	}
	if key := got[0].TopologyKey; key != "rack" {
		t.Errorf("TopologyKey = %q, want rack", key)
	}
	if selected := got[0].LabelSelector.MatchLabels; selected[api.LabelCluster] != "demo" {
		t.Errorf("selector = %v, want %s=demo", selected, api.LabelCluster)
	}
}

// Resizing the memory must restart a member, unless the template specifies otherwise. Job Pods must not have a resize
// policy, because the API server rejects it for Pods that never restart.
func TestResizePolicy(t *testing.T) {
	const (
		restart = "{resourceName: memory, restartPolicy: RestartContainer}"
		keep    = "{resourceName: memory, restartPolicy: NotRequired}"
		cpu     = "{resourceName: cpu, restartPolicy: RestartContainer}"
	)

	for own, want := range map[string]string{"": restart, keep: keep, cpu: cpu + "," + restart} {
		c := load(t, "testdata/archive.cr.yaml")
		c.Spec.PodTemplate.Spec = decode[corev1.PodSpec](t, "{containers: [{name: member, resizePolicy: ["+own+"]}]}")

		got := memberPod(c, Defaults{}).Containers[0].ResizePolicy
		if !reflect.DeepEqual(got, decode[[]corev1.ContainerResizePolicy](t, "["+want+"]")) {
			t.Errorf("template policy [%s]: member policy = %v, want [%s]", own, got, want)
		}

		job := RestoreJob(c, Defaults{}, "archive-0", c.InitialRestore())
		if got := job.Spec.Template.Spec.Containers[0].ResizePolicy; len(got) > 0 {
			t.Errorf("template policy [%s]: Job policy = %v, want none", own, got)
		}
	}
}

// A default request must never replace a value in the spec, or exceed a limit in the spec.
func TestDefaultRequests(t *testing.T) {
	for spec, want := range map[string]string{
		"{}":                        "{requests: {cpu: 100m, memory: 128Mi}}",
		"{requests: {cpu: 2}}":      "{requests: {cpu: 2, memory: 128Mi}}",
		"{limits: {memory: 128Mi}}": "{requests: {cpu: 100m}, limits: {memory: 128Mi}}",
	} {
		c := &api.RaftCluster{}
		c.Spec.Resources = decode[corev1.ResourceRequirements](t, spec)
		if got := resources(c); !equality.Semantic.DeepEqual(got, decode[corev1.ResourceRequirements](t, want)) {
			t.Errorf("%s: got %s, want %s", spec, &got, want)
		}
	}
}

func TestTag(t *testing.T) {
	for image, want := range map[string]string{
		"raftsman":                        "",
		"raftsman:1.2.3":                  "1.2.3",
		"host:5000/raftsman":              "",
		"host:5000/a/raftsman:v1":         "v1",
		"host/raftsman:1.2.3@sha256:0123": "1.2.3",
		"host/raftsman@sha256:0123":       "",
	} {
		if got := Tag(image); got != want {
			t.Errorf("the tag of %s is %q, want %q", image, got, want)
		}
	}
}

// The Pod template must get the RaftCluster's restartedAt annotation in addition to the annotations in the spec.
func TestRestartedAt(t *testing.T) {
	c := &api.RaftCluster{}
	c.Spec.PodTemplate.Metadata.Annotations = map[string]string{"a": "b"}
	if got := StatefulSet(c, Defaults{}, Sizes{Replicas: 1}).Spec.Template.Annotations; len(got) != 1 {
		t.Errorf("Pod annotations without a restart = %v, want only the one from the spec", got)
	}

	c.Annotations = map[string]string{api.AnnotationRestartedAt: "now", "other": "x"}
	got := StatefulSet(c, Defaults{}, Sizes{Replicas: 1}).Spec.Template.Annotations
	if want := map[string]string{"a": "b", api.AnnotationRestartedAt: "now"}; !maps.Equal(got, want) {
		t.Errorf("Pod annotations after a restart = %v, want %v", got, want)
	}
	if inSpec := c.Spec.PodTemplate.Metadata.Annotations; len(inSpec) != 1 {
		t.Errorf("annotations in the spec = %v, want them unchanged", inSpec)
	}
}

// The only default spread constraint must be on nodes. With a second one on zones, the scheduler would ignore both on
// nodes without a zone. Zones are instead an anti-affinity preference, which an anti-affinity in the spec replaces.
func TestSpreadByDefault(t *testing.T) {
	c := &api.RaftCluster{}
	c.Name, c.Namespace = "c", "n"
	got := memberPod(c, Defaults{})
	if s := got.TopologySpreadConstraints; len(s) != 1 || s[0].TopologyKey != corev1.LabelHostname {
		t.Errorf("spread constraints = %+v, want one on %s", s, corev1.LabelHostname)
	}

	zones := got.Affinity.PodAntiAffinity.PreferredDuringSchedulingIgnoredDuringExecution
	if len(zones) != 1 {
		t.Fatalf("anti-affinity terms = %+v, want 1", zones)
	}
	if key := zones[0].PodAffinityTerm.TopologyKey; key != corev1.LabelTopologyZone {
		t.Errorf("anti-affinity TopologyKey = %q, want %q", key, corev1.LabelTopologyZone)
	}
	if len(zones[0].PodAffinityTerm.LabelSelector.MatchLabels) == 0 {
		t.Error("the anti-affinity selector is empty, want it to select the members")
	}

	// A node affinity in the spec is combined with the default anti-affinity.
	c.Spec.PodTemplate.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{}}
	got = memberPod(c, Defaults{})
	if got.Affinity.NodeAffinity == nil {
		t.Error("NodeAffinity = nil, want the one from the spec")
	}
	if got.Affinity.PodAntiAffinity == nil {
		t.Error("PodAntiAffinity = nil, want the default")
	}
	if inSpec := c.Spec.PodTemplate.Spec.Affinity.PodAntiAffinity; inSpec != nil {
		t.Errorf("PodAntiAffinity in the spec = %+v, want it to remain nil", inSpec)
	}

	// An anti-affinity in the spec replaces the default.
	c.Spec.PodTemplate.Spec.Affinity.PodAntiAffinity = &corev1.PodAntiAffinity{}
	got = memberPod(c, Defaults{})
	if terms := got.Affinity.PodAntiAffinity.PreferredDuringSchedulingIgnoredDuringExecution; len(terms) != 0 {
		t.Errorf("anti-affinity terms = %+v, want none, as in the spec", terms)
	}
}

// If the platform assigns IDs, the security context must set none, but keep its other restrictions.
func TestAssignedIDs(t *testing.T) {
	fixed, assigned := podSecurity(Defaults{}), podSecurity(Defaults{AssignedIDs: true})
	if fixed.RunAsUser == nil || fixed.RunAsGroup == nil || fixed.FSGroup == nil {
		t.Errorf("default security context = %+v, want the user, group and fsGroup set", fixed)
	}
	if assigned.RunAsUser != nil || assigned.RunAsGroup != nil || assigned.FSGroup != nil {
		t.Errorf("with assigned IDs: security context = %+v, want no user, group or fsGroup", assigned)
	}
	if !*assigned.RunAsNonRoot {
		t.Error("with assigned IDs: RunAsNonRoot = false, want true")
	}
	if assigned.SeccompProfile == nil {
		t.Error("with assigned IDs: SeccompProfile = nil, want a profile")
	}
}

// The operator's pull secrets must be set on the ServiceAccount and not in the Pod template, where a change would
// replace running Pods.
func TestPullSecretsReachMembers(t *testing.T) {
	c, with := load(t, "testdata/demo.cr.yaml"), Defaults{Image: "i", PullSecrets: []string{"a", "b"}}
	if got := ServiceAccount(c, with).ImagePullSecrets; len(got) != 2 || got[0].Name != "a" || got[1].Name != "b" {
		t.Errorf("the ServiceAccount's pull secrets = %v, want a and b", got)
	}
	if !reflect.DeepEqual(StatefulSet(c, with, Sizes{}), StatefulSet(c, Defaults{Image: "i"}, Sizes{})) {
		t.Error("the operator's pull secrets changed the StatefulSet, want it unchanged")
	}
}
