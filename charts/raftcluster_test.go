//go:build integration

package charts

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/yaml"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/resource"
	"raftsman.dev/hack/docpage"
	"raftsman.dev/hack/recipes"
)

// asDependency renders testdata/parent, which depends on the chart raftcluster, and returns its documents by kind.
func asDependency(t *testing.T, args ...string) map[string]string {
	t.Helper()
	parent := t.TempDir()
	err := errors.Join(
		os.CopyFS(parent, os.DirFS("testdata/parent")),
		os.CopyFS(filepath.Join(parent, "charts", "raftcluster"), os.DirFS("raftcluster")),
	)
	if err != nil {
		t.Fatal(err)
	}

	out, err := helm(t, append([]string{"template", "shop", parent, "--namespace=prod"}, args...)...)
	if err != nil {
		t.Fatalf("helm template of the parent chart: %v\n%s", err, out)
	}
	return documentsByKind(t, out)
}

// documentsByKind splits the output of helm template.
func documentsByKind(t *testing.T, out string) map[string]string {
	t.Helper()
	documents := map[string]string{}
	for _, text := range strings.Split(out, "\n---\n") {
		if kind, ok := fields(t, text)["kind"].(string); ok {
			documents[kind] = text
		}
	}
	return documents
}

func TestClusterAsDependency(t *testing.T) {
	documents := asDependency(t)
	var c api.RaftCluster
	var s api.RaftBackupSchedule
	err := errors.Join(
		yaml.UnmarshalStrict([]byte(documents[api.Kind]), &c),
		yaml.UnmarshalStrict([]byte(documents[api.KindBackupSchedule]), &s),
	)
	if err != nil {
		t.Fatal(err)
	}

	if c.Name != "shop-etcd" || c.Labels["team"] != "blue" || !c.Archives() ||
		c.Spec.Access[0].ServiceAccount != "shop" {
		t.Errorf("the cluster is:\n%s", documents[api.Kind])
	}
	if s.Name != "shop-etcd-nightly" || s.Spec.Backup.ClusterName != c.Name || !s.Spec.Backup.Verify {
		t.Errorf("the schedule is:\n%s", documents[api.KindBackupSchedule])
	}
	if left := asDependency(t, "--set=etcd.enabled=false"); len(left) > 0 {
		t.Errorf("the disabled dependency renders %v", left)
	}
}

// TestDocumentedValues renders the values file of the chart's guide. The result must be the cluster that the guide's
// commands assume.
func TestDocumentedValues(t *testing.T) {
	scripts, err := docpage.Scripts("../docs/guides/cluster-chart.md")
	if err != nil {
		t.Fatal(err)
	}
	values := filepath.Join(t.TempDir(), "values.yaml")
	if err := os.WriteFile(values, []byte(scripts["Write the values file"]), 0o600); err != nil {
		t.Fatal(err)
	}

	out, err := helm(t, "template", "demo", "raftcluster", "--namespace=store", "--values", values)
	if err != nil {
		t.Fatalf("helm template: %v\n%s", err, out)
	}
	documents := documentsByKind(t, out)
	var c api.RaftCluster
	var s api.RaftBackupSchedule
	err = errors.Join(
		yaml.UnmarshalStrict([]byte(documents[api.Kind]), &c),
		yaml.UnmarshalStrict([]byte(documents[api.KindBackupSchedule]), &s),
	)
	if err != nil {
		t.Fatal(err)
	}

	if c.Name != "demo" || !c.Archives() {
		t.Fatalf("want a cluster named demo that archives, got:\n%s", documents[api.Kind])
	}
	if s.Spec.Backup.ClusterName != c.Name || !s.Spec.Backup.Verify {
		t.Errorf("want a schedule with verified backups of demo, got:\n%s", documents[api.KindBackupSchedule])
	}
	if documents["Pod"] == "" {
		t.Error("the chart has no Pod for helm test")
	}

	backup := c.Spec.Backup
	for _, name := range []api.ObjectName{
		backup.Target.S3.CredentialsSecretName,
		backup.Encryption.IdentitySecretName,
		backup.Signing.SecretName,
	} {
		command := fmt.Sprintf("kubectl create secret generic %s ", name)
		if !strings.Contains(scripts["Create the namespace and the Secrets"], command) {
			t.Errorf("the guide does not create the Secret %q", name)
		}
	}
}

// TestTemplatesInValues: Helm's templates are expanded, and the templates of other programs reach the RaftCluster.
func TestTemplatesInValues(t *testing.T) {
	const vault = "{{- with secret \"x\" -}}\n{{ .Data.Values }}\n{{- end }}"
	cases := map[string]struct{ value, want string }{
		"vault":    {vault, vault},
		"escaped":  {`{{ "{{" }} secret "x" }}`, `{{ secret "x" }}`},
		"raw":      {"{{`{{ .Data.a }}`}}", "{{ .Data.a }}"},
		"unclosed": {"{{ a", "{{ a"},
		"outside":  {"{{ .a }} .Release", "{{ .a }} .Release"},
		"release":  {"{{.Release.Name}}-tls", "shop-tls"},
		"include":  {`{{ include "raftcluster.name" . }}`, "shop-etcd"},
		"quotes":   {"{{ if $.Values.enabled }}{{ squote .Release.Name }}{{ end }}", "'shop'"},
		"both":     {`{{ "{{" }} secret "{{ .Release.Name }}" }}`, `{{ secret "shop" }}`},
	}

	args := []string{"--set=etcd.spec.requestLimits.maxLeases=2000000"}
	for name, c := range cases {
		args = append(args, fmt.Sprintf("--set-json=etcd.spec.podTemplate.metadata.annotations.%s=%q", name, c.value))
	}
	var cluster api.RaftCluster
	if err := yaml.UnmarshalStrict([]byte(asDependency(t, args...)[api.Kind]), &cluster); err != nil {
		t.Fatal(err)
	}

	for name, c := range cases {
		if got := cluster.Spec.PodTemplate.Metadata.Annotations[name]; got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
	if got := cluster.Spec.RequestLimits.MaxLeases; got != 2000000 {
		t.Errorf("a large number has become %d", got)
	}
}

// TestNullRemovesValue: if a second values file sets a value to null, the result is as if the first did not have it.
func TestNullRemovesValue(t *testing.T) {
	render := func(t *testing.T, files ...string) string {
		args := []string{"template", "shop", "raftcluster", testImage}
		for _, text := range files {
			file := filepath.Join(t.TempDir(), "values.yaml")
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			args = append(args, "--values="+file)
		}

		out, err := helm(t, args...)
		if err != nil {
			t.Fatalf("helm template: %v\n%s", err, out)
		}
		return out
	}

	const (
		backup  = "spec: {backup: {target: {s3: {bucket: b}}}}"
		nightly = backup + "\nschedules: {nightly: {schedule: '@daily'%s}}"
	)
	for name, c := range map[string]struct{ first, second, want string }{
		"spec.backup": {backup, "spec: {backup: null}", "{}"},
		"spec.access": {"spec: {access: [{user: a}]}", "spec: {access: null}", "{}"},
		"a nested field": {
			"spec: {backup: {target: {volume: {claimName: c}}}}",
			"spec: {backup: {target: {volume: null, s3: {bucket: b}}}}",
			backup,
		},
		"a schedule": {fmt.Sprintf(nightly, ""), "{spec: {backup: null}, schedules: {nightly: null}}", "{}"},
		"the fields of a schedule": {
			fmt.Sprintf(nightly, ", timeZone: UTC, suspend: true, keep: {count: 1}, backup: {verify: true}"),
			"schedules: {nightly: {timeZone: null, suspend: null, keep: null, backup: null}}",
			fmt.Sprintf(nightly, ""),
		},
		"labels and annotations": {
			"{labels: {a: b, c: ''}, annotations: {a: b}}",
			"{labels: {a: null}, annotations: {a: null}}",
			"labels: {c: ''}",
		},
	} {
		t.Run(name, func(t *testing.T) {
			if got, want := render(t, c.first, c.second), render(t, c.want); got != want {
				t.Errorf("rendered:\n%s\nwant:\n%s", got, want)
			}
		})
	}

	// Other empty values have a meaning.
	out := render(t, "spec: {replicas: 0, anonymousAccess: false, bootstrap: {empty: {}}}")
	for _, line := range []string{"replicas: 0", "anonymousAccess: false", "empty: {}"} {
		if !strings.Contains(out, line) {
			t.Errorf("rendered:\n%s\nwant it to contain %q", out, line)
		}
	}

	// Helm treats the values of a dependency differently.
	cluster := asDependency(t, "--set=etcd.spec.backup=null,etcd.schedules.nightly=null")[api.Kind]
	if strings.Contains(cluster, "backup") {
		t.Errorf("rendered as a dependency:\n%s\nwant no spec.backup", cluster)
	}
}

// TestRegistryOfParent: the parent's registry applies to the images that are set, and pins no cluster to an image.
func TestRegistryOfParent(t *testing.T) {
	const mirror = "--set=global.imageRegistry=mirror.example/all"

	documents := asDependency(t, mirror)
	pinned := strings.Contains(documents[api.Kind], "image:")
	if pinned || !strings.Contains(documents["Pod"], "mirror.example/all/raftsman:0.4.0") {
		t.Errorf("without spec.image: %v", documents)
	}

	documents = asDependency(t, mirror, "--set=etcd.spec.image=registry.example/own:1")
	for _, kind := range []string{api.Kind, "Pod"} {
		if !strings.Contains(documents[kind], "mirror.example/all/own:1") {
			t.Errorf("with spec.image:\n%s", documents[kind])
		}
	}
}

// TestClusterPodMonitor: the chart scrapes as the operator does, on whose labels alerts and dashboards depend.
func TestClusterPodMonitor(t *testing.T) {
	got := fields(t, asDependency(t, "--set=etcd.podMonitor.enabled=true")["PodMonitor"])["spec"]

	c := &api.RaftCluster{}
	c.Namespace, c.Name = "prod", "shop-etcd"
	want := resource.PodMonitor(c, resource.Scraping{Interval: 30 * time.Second}).Object["spec"]
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestClusterRefusals(t *testing.T) {
	for set, message := range map[string]string{
		"replicas=5":                  "schema",
		"spec.replica=5":              "schema",
		"name=Shop":                   "schema",
		"spec.access[0].password=a":   "schema",
		"schedules.a.suspend=true":    "schema",
		"schedules.a.schedule=@daily": "set spec.backup.target",

		"schedules.a.schedule=@daily,schedules.a.backup.target.s3.bucket=b": "would begin empty",
	} {
		out, err := helm(t, "template", "shop", "raftcluster", testImage, "--set="+set)
		if err == nil || !strings.Contains(out, message) {
			t.Errorf("%s: err %v, output %.300s", set, err, out)
		}
	}
}

// TestClusterSchemaHasAllFields: the schema rejects unknown fields of the spec, so it must know the fields of the CRD.
func TestClusterSchemaHasAllFields(t *testing.T) {
	type object struct {
		PropertyNames           struct{ Enum []string }
		Properties, Definitions map[string]object
	}
	var schema object
	text, err := os.ReadFile("raftcluster/values.schema.json")
	if err := errors.Join(err, yaml.Unmarshal(text, &schema)); err != nil {
		t.Fatal(err)
	}

	access := schema.Definitions["access"]
	for kind, listed := range map[reflect.Type]object{
		reflect.TypeFor[api.RaftClusterSpec]():   schema.Properties["spec"],
		reflect.TypeFor[api.AccessEntry]():       access,
		reflect.TypeFor[api.CertificateSecret](): access.Properties["certificate"],
		reflect.TypeFor[api.PasswordSource]():    access.Properties["password"],
	} {
		names := map[string]bool{}
		for field := range kind.Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			names[name] = true
		}
		if want := slices.Sorted(maps.Keys(names)); !slices.Equal(listed.PropertyNames.Enum, want) {
			t.Errorf("raftcluster/values.schema.json must list these fields of %s: %q", kind.Name(), want)
		}
	}
}

// TestRecipesAsValues: the spec of each recipe is accepted as the value spec, and reaches the RaftCluster.
func TestRecipesAsValues(t *testing.T) {
	all, err := recipes.Manifests("..")
	if err != nil {
		t.Fatal(err)
	}

	for heading, manifest := range all {
		want := fields(t, string(manifest))["spec"].(map[string]any)
		spec, err := json.Marshal(want)
		if err != nil {
			t.Fatal(err)
		}

		out, err := helm(t, "template", "shop", "raftcluster", testImage, "--show-only=templates/cluster.yaml",
			"--set-json=spec="+string(spec))
		if err != nil {
			t.Fatalf("helm template of the recipe %q: %v\n%s", heading, err, out)
		}

		got := fields(t, out)["spec"].(map[string]any)
		for field, value := range want {
			if !reflect.DeepEqual(got[field], value) {
				t.Errorf("%s: %s is %v, want %v", heading, field, got[field], value)
			}
		}
	}
}

// TestAllReleaseNames: whatever name Helm accepts, cluster and schedules get names that the API accepts, and that no
// other release gets.
func TestAllReleaseNames(t *testing.T) {
	long := strings.Repeat("a", 52)
	limits := map[any]int{api.Kind: 45, api.KindBackupSchedule: 63}
	seen := map[string]bool{}

	for _, release := range []string{long[:24], long + "1", long + "2", "1st", "a.b", "a-b"} {
		out, err := helm(t, "template", release, "raftcluster", testImage, "--set=spec.backup.target.s3.bucket=abc",
			"--set=schedules.nightly.schedule=@daily,schedules."+long+".schedule=@daily")
		if err != nil {
			t.Fatalf("helm template of the release %s: %v\n%s", release, err, out)
		}

		for _, text := range strings.Split(out, "\n---\n") {
			o := fields(t, text)
			most, limited := limits[o["kind"]]
			if !limited {
				continue
			}

			name := o["metadata"].(map[string]any)["name"].(string)
			if len(name) > most || len(validation.IsDNS1035Label(name)) > 0 || seen[name] {
				t.Errorf("the release %s has the %s %s, which is taken or invalid", release, o["kind"], name)
			}
			seen[name] = true
		}
	}

	// A name is the directory of the backups, so it must be the same in every version of the chart.
	for _, name := range []string{long[:24] + "-raftcluster-nightly", "a-b-raftcluster-e2f4e63b"} {
		if !seen[name] {
			t.Errorf("no release has the name %s: %v", name, seen)
		}
	}
}
