package ownership

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

// want is the object that the operator applies in these tests.
const want = `
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: demo, namespace: default, labels: {a: b}}
spec:
  replicas: 3
  selector: {matchLabels: {a: b}}
  template:
    spec:
      containers:
      - {name: member, image: i, args: [x, "y"], resources: {}, ports: [{containerPort: 1, protocol: TCP, name: p}]}
`

// ours is the managedFields entry that the API server records when the operator applies want.
const ours = `
manager: operator
operation: Apply
apiVersion: apps/v1
fieldsType: FieldsV1
fieldsV1:
  f:metadata: {"f:labels": {"f:a": {}}}
  f:spec:
    f:replicas: {}
    f:selector: {}
    f:template:
      f:spec:
        f:containers:
          'k:{"name":"member"}': {.: {}, "f:name": {}, "f:image": {}, "f:args": {}, "f:resources": {},
            "f:ports": {
              'k:{"containerPort":1,"protocol":"TCP"}': {.: {}, "f:containerPort": {}, "f:protocol": {}, "f:name": {}}}}
`

// object returns object metadata with the given managedFields entries, which are in YAML.
func object(t *testing.T, entries ...string) *metav1.ObjectMeta {
	t.Helper()
	o := &metav1.ObjectMeta{}
	for _, text := range entries {
		var e metav1.ManagedFieldsEntry
		if err := yaml.UnmarshalStrict([]byte(text), &e); err != nil {
			t.Fatal(err)
		}
		o.ManagedFields = append(o.ManagedFields, e)
	}
	return o
}

// entry returns a managedFields entry, in YAML, for an update by manager.
func entry(manager, subresource, fields string) string {
	return "{manager: " + manager + ", operation: Update, apiVersion: apps/v1, fieldsType: FieldsV1, subresource: \"" +
		subresource + "\", fieldsV1: " + fields + "}"
}

// Each case lists the managedFields entries of an object, and the change that Edit must find. When another manager
// changes or removes a field, the API server drops it from the operator's entry. The cases simulate that by replacing
// the field in ours with an unrelated one.
func TestEditFindsChangesByOtherManagers(t *testing.T) {
	var fields map[string]any
	if err := yaml.Unmarshal([]byte(want), &fields); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name    string
		entries []string
		want    string
	}{
		{"as applied", []string{ours}, ""},
		{
			"a status, a label and an annotation of others",
			[]string{
				ours,
				entry("controller", "status", `{"f:status": {"f:replicas": {}}}`),
				entry("kubectl", "", `{"f:metadata": {"f:annotations": {"f:note": {}}}}`),
			},
			"",
		},
		// A field that the operator still owns has the operator's value, even if another manager shares it.
		{"the same field owned by two", []string{ours, entry("velero", "", `{"f:spec": {"f:replicas": {}}}`)}, ""},
		{
			"a field added",
			[]string{
				ours,
				entry("kubectl-patch", "",
					`{"f:spec": {"f:template": {"f:spec": {"f:nodeSelector": {".": {}, "f:disk": {}}}}}}`),
			},
			"kubectl-patch has changed spec.template.spec.nodeSelector.disk",
		},
		{
			"a field added below an empty one",
			[]string{
				ours,
				entry("vpa", "", `{"f:spec": {"f:template": {"f:spec": {"f:containers": {"k:{\"name\":\"member\"}": `+
					`{"f:resources": {"f:requests": {"f:cpu": {}}}}}}}}}`),
			},
			"vpa has changed spec.template.spec.containers[name=member].resources.requests.cpu",
		},
		// Load balancer controllers set this field, so it is exempt.
		{
			"the address of a load balancer",
			[]string{ours, entry("kube-vip", "", `{"f:spec": {"f:loadBalancerIP": {}}}`)},
			"",
		},
		{
			"a field changed",
			[]string{
				strings.Replace(ours, "f:replicas: {}", "f:minReadySeconds: {}", 1),
				entry("kubectl", "scale", `{"f:spec": {"f:replicas": {}}}`),
			},
			"kubectl has changed spec.replicas",
		},
		{
			"a field changed by a patch of the owner",
			[]string{
				strings.Replace(ours, "f:replicas: {}", "f:minReadySeconds: {}", 1),
				entry("operator", "", `{"f:spec": {"f:replicas": {}}}`),
			},
			"",
		},
		{
			"a field removed",
			[]string{strings.Replace(ours, `"f:image": {}, `, "", 1)},
			"an unknown manager has changed or removed spec.template.spec.containers[0].image",
		},
		{
			"a list's element removed",
			[]string{strings.Replace(ours, `"containerPort":1`, `"containerPort":2`, 1)},
			"an unknown manager has changed or removed spec.template.spec.containers[0].ports[0]",
		},
		{
			"a label changed",
			[]string{strings.Replace(ours, `"f:a": {}`, `"f:c": {}`, 1)},
			"an unknown manager has changed or removed metadata.labels.a",
		},
		{
			"a label taken over",
			[]string{
				strings.Replace(ours, `"f:a": {}`, `"f:c": {}`, 1),
				entry("controller", "status", `{"f:status": {"f:replicas": {}}}`),
				entry("kubectl-label", "", `{"f:metadata": {"f:labels": {"f:a": {}}}}`),
			},
			"kubectl-label has changed metadata.labels.a",
		},
		{"nothing recorded", nil, "an unknown manager has changed or removed metadata"},
	} {
		got, err := Edit(object(t, c.entries...), fields, "operator")
		if err != nil {
			t.Errorf("%s: Edit: %v", c.name, err)
		}
		if got.String() != c.want {
			t.Errorf("%s: Edit = %q, want %q", c.name, got, c.want)
		}
	}
}

func TestReclaimIgnoresSharedFields(t *testing.T) {
	_, changed, err := Reclaim(object(t, ours, entry("velero", "", `{"f:spec": {"f:replicas": {}}}`)), "operator")
	if err != nil {
		t.Fatal(err)
	}
	if changed {
		t.Error("changed = true, want false: no other manager has added a field")
	}
}

// Reclaim moves other managers' spec fields to the operator. They keep their status fields, their metadata and the
// address of a load balancer. kubectl-patch has nothing left, so four of the five managers remain.
func TestReclaimTransfersOnlySpecFields(t *testing.T) {
	o := object(t, ours,
		entry("controller", "status", `{"f:status": {"f:replicas": {}}}`),
		entry("kubectl-patch", "", `{"f:spec": {"f:template": {"f:spec": {"f:nodeSelector": {"f:disk": {}}}}}}`),
		entry("kube-vip", "", `{"f:spec": {"f:loadBalancerIP": {}, "f:externalIPs": {}}}`),
		entry("kubectl-edit", "", `{"f:metadata": {"f:annotations": {"f:note": {}}}, "f:spec": {"f:serviceName": {}}}`))

	entries, changed, err := Reclaim(o, "operator")
	if err != nil {
		t.Fatal(err)
	}
	if !changed {
		t.Fatal("changed = false, want true")
	}

	got := map[string]string{}
	for _, e := range entries {
		got[e.Manager] = e.FieldsV1.GetRawString()
	}

	if len(got) != 4 {
		t.Errorf("Reclaim returned %d managers, want 4: %v", len(got), got)
	}
	for manager, want := range map[string]string{
		"kube-vip":     `{"f:spec":{"f:loadBalancerIP":{}}}`,
		"controller":   `{"f:status":{"f:replicas":{}}}`,
		"kubectl-edit": `{"f:metadata":{"f:annotations":{"f:note":{}}}}`,
	} {
		if got[manager] != want {
			t.Errorf("fields of %s = %s, want %s", manager, got[manager], want)
		}
	}

	for _, field := range []string{
		`"f:nodeSelector":{"f:disk":{}}`, `"f:serviceName":{}`, `"f:replicas":{}`, `"f:labels":{"f:a":{}}`,
	} {
		if !strings.Contains(got["operator"], field) {
			t.Errorf("fields of the operator = %s, want them to contain %s", got["operator"], field)
		}
	}
}
