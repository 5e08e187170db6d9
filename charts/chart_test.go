//go:build integration

// Package charts contains the tests of the Helm charts, which run the real helm. It contains only tests.
package charts

import (
	"bytes"
	"errors"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"raftsman.dev/hack/programs"
)

// rewrite updates the golden files: go test -tags integration ./charts -args -rewrite.
var rewrite = flag.Bool("rewrite", false, "rewrite the golden files")

// helm runs helm from PATH, or else the one of hack/programs.
func helm(t *testing.T, args ...string) (string, error) {
	t.Helper()
	path, err := exec.LookPath("helm")
	if err != nil {
		path, err = programs.Path(t.Context(), "helm")
	}
	if err != nil {
		t.Fatal(err)
	}

	var out, problems bytes.Buffer
	cmd := exec.Command(path, args...)
	cmd.Stdout, cmd.Stderr = &out, &problems
	if err := cmd.Run(); err != nil {
		return out.String() + problems.String(), err
	}
	return out.String(), nil
}

// The charts in the tree name no image. These flags set one.
const (
	operatorImage = "--set=image.repository=localhost/raftsman"
	testImage     = "--set=test.image=localhost/raftsman:0.4.0"
)

// template renders the chart as a release named raftsman in raftsman-system.
func template(t *testing.T, args ...string) string {
	t.Helper()
	command := []string{"template", "raftsman", "raftsman", "--namespace=raftsman-system", operatorImage}
	out, err := helm(t, append(command, args...)...)
	if err != nil {
		t.Fatalf("helm template %v: %v\n%s", args, err, out)
	}
	return out
}

func TestLint(t *testing.T) {
	for chart, image := range map[string]string{"raftsman": operatorImage, "raftcluster": testImage} {
		if out, err := helm(t, "lint", "--strict", chart, image); err != nil {
			t.Errorf("helm lint %s: %v\n%s", chart, err, out)
		}
	}
}

// TestChartsWithoutAnImage: the operator's chart fails, and names the value that makes it render. A cluster needs an
// image only for its test.
func TestChartsWithoutAnImage(t *testing.T) {
	out, err := helm(t, "template", "a", "raftsman")
	if err == nil || !strings.Contains(out, "names no image") || !strings.Contains(out, "image.repository") {
		t.Errorf("raftsman without an image: err %v, output %.300s", err, out)
	}
	out, err = helm(t, "template", "a", "raftcluster")
	if err != nil || !strings.Contains(out, "kind: RaftCluster") || strings.Contains(out, "kind: Pod\n") {
		t.Errorf("raftcluster without an image: err %v, output %s", err, out)
	}

	for value, chart := range map[string]string{
		"image.repository": "raftsman",
		"test.image":       "raftcluster",
		"spec.image":       "raftcluster",
	} {
		out, err = helm(t, "template", "a", chart, "--set="+value+"=registry.example/a")
		if err != nil || !strings.Contains(out, `image: "registry.example/a`) {
			t.Errorf("%s with %s: err %v, output %.300s", chart, value, err, out)
		}
	}
}

// TestGolden renders the chart with each testdata/*.values.yaml, without the CRDs, which TestDefinition covers.
func TestGolden(t *testing.T) {
	cases, err := filepath.Glob("testdata/*.values.yaml")
	if err != nil || len(cases) == 0 {
		t.Fatalf("no values: %v", err)
	}
	for _, values := range cases {
		t.Run(filepath.Base(values), func(t *testing.T) {
			got := template(t, "--set=crds.enabled=false", "--values="+values)
			// Versions of Helm differ in the blank lines that they keep at the end of a document.
			got = regexp.MustCompile(`\n+(\n---\n|\n$)`).ReplaceAllString(got, "$1")

			golden := strings.TrimSuffix(values, ".values.yaml") + ".golden.yaml"
			if *rewrite {
				if err := os.WriteFile(golden, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
			}

			want, err := os.ReadFile(golden)
			if err != nil {
				t.Fatal(err)
			}
			if got != string(want) {
				t.Errorf("%s differs; look at the diff after: go test -tags integration ./charts -args -rewrite\n%s",
					golden, got)
			}
		})
	}
}

// TestDefinition compares the chart's CRDs with those generated from the Go types.
func TestDefinition(t *testing.T) {
	for _, plural := range []string{"raftclusters", "raftbackups", "raftbackupschedules"} {
		t.Run(plural, func(t *testing.T) { checkDefinition(t, plural) })
	}
	if out := template(t, "--set=crds.enabled=false"); strings.Contains(out, "kind: CustomResourceDefinition") {
		t.Error("crds.enabled=false renders a CRD")
	}
}

func checkDefinition(t *testing.T, plural string) {
	text, err := os.ReadFile("../config/crd/bases/raftsman.dev_" + plural + ".yaml")
	if err != nil {
		t.Fatal(err)
	}

	want := fields(t, string(text))
	// These annotations prevent Helm, Argo CD and Flux from deleting the CRD, and with it every RaftCluster.
	keep := map[string]string{
		"helm.sh/resource-policy":           "keep",
		"argocd.argoproj.io/sync-options":   "Prune=false,Delete=false",
		"kustomize.toolkit.fluxcd.io/prune": "disabled",
	}

	for _, set := range []string{"crds.keep=true", "crds.keep=false"} {
		got := fields(t, template(t, "--show-only=templates/crd-"+plural+".yaml", "--set="+set))
		notes := got["metadata"].(map[string]any)["annotations"].(map[string]any)
		for note, value := range keep {
			if kept := notes[note] == value; kept != (set == "crds.keep=true") {
				t.Errorf("%s: annotations %v", set, notes)
			}
			delete(notes, note)
		}
		if !bytes.Equal(encode(t, got), encode(t, want)) {
			t.Errorf("%s: the CRD in the chart differs from the one in config/crd: run make generate", set)
		}
	}
}

func fields(t *testing.T, text string) map[string]any {
	t.Helper()
	var m map[string]any
	if err := yaml.Unmarshal([]byte(text), &m); err != nil {
		t.Fatal(err)
	}
	return m
}

func encode(t *testing.T, v any) []byte {
	t.Helper()
	text, err := yaml.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// TestImage: the tag is the chart's appVersion unless one is given, and members get the operator's image.
func TestImage(t *testing.T) {
	chart, err := os.ReadFile("raftsman/Chart.yaml")
	if err != nil {
		t.Fatal(err)
	}

	app := fields(t, string(chart))["appVersion"].(string)
	digest := "sha256:" + strings.Repeat("a", 64)
	for set, want := range map[string]string{
		"replicas=1": "localhost/raftsman:" + app,
		"image.repository=example.org:5000/raftsman,image.tag=v9": "example.org:5000/raftsman:v9",

		"image.digest=" + digest:              "localhost/raftsman:" + app + "@" + digest,
		"global.imageRegistry=mirror.example": "mirror.example/raftsman:" + app,

		"global.imageRegistry=mirror.example/all/,image.repository=host:5000/a/b": "mirror.example/all/a/b:" + app,
		"global.imageRegistry=mirror.example,image.repository=a/b":                "mirror.example/a/b:" + app,
	} {
		out := template(t, "--set="+set, "--show-only=templates/deployment.yaml")
		if n := strings.Count(out, want+`"`); n != 2 {
			t.Errorf("%s: %s occurs %d times, want 2: as the operator's image and as the members' image\n%s",
				set, want, n, out)
		}
	}
}

// TestOwnDisruptionLimit: a limit replaces the default, because Kubernetes rejects a budget with two limits.
func TestOwnDisruptionLimit(t *testing.T) {
	out := template(t, "--set=podDisruptionBudget.enabled=true,podDisruptionBudget.minAvailable=50%",
		"--show-only=templates/poddisruptionbudget.yaml")
	if !strings.Contains(out, "minAvailable: 50%") || strings.Contains(out, "maxUnavailable") {
		t.Errorf("the budget is:\n%s", out)
	}
}

// TestRolesWhereWatched: with watchNamespaces the operator gets a Role in each of them and no other permissions.
func TestRolesWhereWatched(t *testing.T) {
	in := map[string]int{}
	for _, doc := range strings.Split(
		template(t, "--set=watchNamespaces={blue,green}", "--show-only=templates/rbac.yaml"), "\n---\n") {
		role := rbacv1.Role{}
		if err := yaml.Unmarshal([]byte(doc), &role); err != nil {
			t.Fatal(err)
		}
		in[role.Kind+" "+role.Namespace]++
		if role.Kind == "ClusterRoleBinding" {
			t.Errorf("a ClusterRoleBinding: %s", doc)
		}
	}

	for _, want := range []string{"Role blue", "Role green", "RoleBinding blue", "RoleBinding green"} {
		if in[want] != 1 {
			t.Errorf("%s: rendered %d times, want once: %v", want, in[want], in)
		}
	}

	out := template(t, "--set=watchNamespaces={blue,green}", "--show-only=templates/deployment.yaml")
	if !strings.Contains(out, "--watch-namespaces=blue,green") {
		t.Error("the operator's flags do not include --watch-namespaces=blue,green")
	}
}

// TestMetrics: only metrics.insecure opens the metrics, and a namespaced install gets ClusterRoles for them only on
// request.
func TestMetrics(t *testing.T) {
	for set, want := range map[string]struct{ open, roles bool }{
		"replicas=1":             {roles: true},
		"watchNamespaces={blue}": {},
		"watchNamespaces={blue},metrics.clusterRoles=true": {roles: true},
		"metrics.insecure=true":                            {open: true},
	} {
		out := template(t, "--set=crds.enabled=false,metrics.serviceMonitor.enabled=true,"+set)
		for text, want := range map[string]bool{
			"--metrics-insecure": want.open,
			"scheme: https":      !want.open,
			"tokenreviews":       want.roles,
		} {
			if strings.Contains(out, text) != want {
				t.Errorf("%s: %q is rendered: %v, want %v", set, text, !want, want)
			}
		}
	}
}

// TestSignerRole: the operator is a signer exactly if it gets the signer's ClusterRole. With watchNamespaces that must
// be asked for.
func TestSignerRole(t *testing.T) {
	for set, want := range map[string]bool{
		"replicas=1":             true,
		"signer=null":            true,
		"signer.enabled=false":   false,
		"watchNamespaces={blue}": false,
		"watchNamespaces={blue},signer.enabled=true": true,
	} {
		out := template(t, "--set=crds.enabled=false,"+set)
		role, flag := strings.Contains(out, "podcertificaterequests"), !strings.Contains(out, "--signer=false")
		if role != want || flag != want {
			t.Errorf("%s: role %v, flag %v, want %v", set, role, flag, want)
		}
	}
}

// TestRefusals: the schema rejects invalid values.
func TestRefusals(t *testing.T) {
	for _, set := range []string{
		"replicas=many", "replicas=9", "image.pullPolicy=Sometimes", "watchNamespaces=blue",
		"watchNamespaces={Blue}",
		"operator.logLevel=loud", "operator.concurrency=0", "operator.pollInterval=often", "metrics.port=80",
		"metrics.port=8081",
		"crds.kept=true", "replica=2", "nodeSelector.a=1", "imagePullSecrets={a}",
		"global.imageRegistry=https://registry.example", "extraEnv[0].name=A,extraEnv[0].value=1",
		"image.digest=abc", "extraEnv={a}", "podDisruptionBudget.minAvailable=1,podDisruptionBudget.maxUnavailable=1",
	} {
		out, err := helm(t, "template", "raftsman", "raftsman", operatorImage, "--set="+set)
		if err == nil || !strings.Contains(out, "schema") {
			t.Errorf("%s: err %v, output %.300s", set, err, out)
		}
	}
}

// TestNullTurnsNothingOff: Helm deletes a value that is null, or that a file leaves blank. A template would take the
// missing value for false, and an upgrade would then delete the cluster, the CRDs or a protection.
func TestNullTurnsNothingOff(t *testing.T) {
	for chart, values := range map[string][]string{
		"raftcluster": {"enabled", "spec", "podMonitor", "test"},
		"raftsman": {
			"crds", "crds.enabled", "crds.keep", "rbac.create", "operator.networkPolicies", "operator.concurrency",
			"metrics", "metrics.port", "metrics.serviceMonitor",
		},
	} {
		for _, value := range values {
			args := []string{"template", "a", chart, "--set=" + value + "=null"}
			if chart == "raftsman" {
				args = append(args, operatorImage)
			}

			out, err := helm(t, args...)
			name := value[strings.LastIndex(value, ".")+1:]
			if err == nil || !strings.Contains(out, "schema") || !strings.Contains(out, name) {
				t.Errorf("%s with %s=null: error %v, output %.300s; want the schema to name it", chart, value, err, out)
			}
		}
	}
}

// TestIDsOnOpenShift: on OpenShift, the Pods have no default user or group ID, even if the chart is a subchart. They
// keep the other restrictions, and IDs that the user has chosen. The null values of earlier guides still work.
func TestIDsOnOpenShift(t *testing.T) {
	const openShift = "--api-versions=security.openshift.io/v1"
	parent := t.TempDir()
	chart := []byte("{apiVersion: v2, name: parent, version: 1.0.0}")
	nulls := filepath.Join(t.TempDir(), "values.yaml")
	err := errors.Join(
		os.CopyFS(filepath.Join(parent, "charts", "raftsman"), os.DirFS("raftsman")),
		os.WriteFile(filepath.Join(parent, "Chart.yaml"), chart, 0o600),
		os.WriteFile(nulls, []byte("podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}"), 0o600),
	)
	if err != nil {
		t.Fatal(err)
	}

	for name, c := range map[string]struct {
		args []string
		want string // the IDs of each Pod
	}{
		"Kubernetes":  {[]string{"raftsman", operatorImage}, "fsGroup: 65532 runAsGroup: 65532 runAsUser: 65532"},
		"OpenShift":   {[]string{"raftsman", operatorImage, openShift}, ""},
		"a subchart":  {[]string{parent, "--set=raftsman.image.repository=localhost/raftsman", openShift}, ""},
		"null values": {[]string{"raftsman", operatorImage, "--values=" + nulls}, ""},
		"a chosen ID": {
			[]string{"raftsman", operatorImage, openShift, "--set=podSecurityContext.runAsUser=1001"},
			"runAsUser: 1001",
		},
	} {
		t.Run(name, func(t *testing.T) {
			out, err := helm(t, append([]string{"template", "a"}, c.args...)...)
			if err != nil {
				t.Fatalf("helm template: %v\n%s", err, out)
			}

			const pods = 2 // the operator and its test
			ids := regexp.MustCompile(`(runAsUser|runAsGroup|fsGroup): .+`).FindAllString(out, -1)
			if got, want := strings.Join(ids, " "), strings.TrimSpace(strings.Repeat(c.want+" ", pods)); got != want {
				t.Errorf("IDs = %q, want %q", got, want)
			}
			if got := strings.Count(out, "runAsNonRoot: true"); got != pods {
				t.Errorf("%d Pods have runAsNonRoot, want %d", got, pods)
			}
		})
	}
}

// TestPartialSecurityContexts: a value that sets one field keeps the other restrictions of both Pods.
func TestPartialSecurityContexts(t *testing.T) {
	out := template(t, "--set=crds.enabled=false",
		`--set-json=podSecurityContext={"fsGroup":1000}`,
		`--set-json=securityContext={"capabilities":{"add":["NET_BIND_SERVICE"]}}`)

	const pods = 2 // the operator and its test
	for _, line := range []string{
		"fsGroup: 1000", "runAsNonRoot: true", "type: RuntimeDefault",
		"- NET_BIND_SERVICE", "- ALL", "allowPrivilegeEscalation: false", "readOnlyRootFilesystem: true",
	} {
		if got := strings.Count(out, line+"\n"); got != pods {
			t.Errorf("%d Pods have %q, want %d", got, line, pods)
		}
	}
}

// TestEveryValueIsExplained: each value has a comment directly above it.
func TestEveryValueIsExplained(t *testing.T) {
	for _, chart := range []string{"raftsman", "raftcluster"} {
		t.Run(chart, func(t *testing.T) { checkComments(t, chart+"/values.yaml") })
	}
}

func checkComments(t *testing.T, file string) {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}

	lines := strings.Split(string(text), "\n")
	depth := map[string]bool{"resources": true, "podSecurityContext": true, "securityContext": true}
	inside := false
	for i, line := range lines {
		name, _, ok := strings.Cut(strings.TrimSpace(line), ":")
		if !ok || strings.HasPrefix(name, "#") || strings.HasPrefix(name, "-") {
			continue
		}
		if !strings.HasPrefix(line, " ") {
			inside = depth[name]
		} else if inside {
			continue // fields of Kubernetes
		}

		group := strings.HasSuffix(strings.TrimRight(line, " "), ":")
		if !group && !strings.HasPrefix(strings.TrimSpace(lines[max(0, i-1)]), "#") {
			t.Errorf("values.yaml line %d: %s has no comment", i+1, name)
		}
	}
}

// TestOneVersion: both charts, and the image that the operator's chart installs, have the same version.
func TestOneVersion(t *testing.T) {
	read := func(file string) map[string]any {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return fields(t, string(text))
	}

	chart, cluster := read("raftsman/Chart.yaml"), read("raftcluster/Chart.yaml")
	for _, version := range []any{chart["appVersion"], cluster["version"], cluster["appVersion"]} {
		if version != chart["version"] {
			t.Errorf("a Chart.yaml names the version %v, want %v", version, chart["version"])
		}
	}
}

// TestCommonMetadata: one value of each chart reaches all of its objects and Pods.
func TestCommonMetadata(t *testing.T) {
	const common = `commonMetadata={"labels": {"owner": "a"}, "annotations": {"contact": "b"}}`
	operator := template(t, "--values=testdata/full.values.yaml", "--set-json="+common)
	documents := strings.Split(operator, "\n---\n")
	for _, text := range asDependency(t, "--set=etcd.podMonitor.enabled=true", "--set-json=etcd.spec."+common) {
		documents = append(documents, text)
	}

	for _, text := range documents {
		var o struct {
			Kind     string
			Metadata metav1.ObjectMeta
			Spec     struct {
				Template *struct{ Metadata metav1.ObjectMeta }
			}
		}
		if err := yaml.Unmarshal([]byte(text), &o); err != nil {
			t.Fatal(err)
		}

		all := []metav1.ObjectMeta{o.Metadata}
		if o.Spec.Template != nil {
			all = append(all, o.Spec.Template.Metadata)
		}
		for _, m := range all {
			if o.Kind != "" && (m.Labels["owner"] != "a" || m.Annotations["contact"] != "b") {
				t.Errorf("%s %s has %v and %v", o.Kind, o.Metadata.Name, m.Labels, m.Annotations)
			}
		}
	}

	if !strings.Contains(operator, "--common-metadata=") {
		t.Error("the operator does not get the metadata for its CAs")
	}
}
