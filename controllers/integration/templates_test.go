//go:build integration

package integration

import (
	"strings"
	"testing"
	"time"

	api "raftsman.dev/api/v1beta1"
)

// templates has a sidecar, and one volume that the member mounts twice.
const templates = `
replicas: 3
serviceAccountName: cloud
storage: {claimTemplate: {metadata: {labels: {snapshots: daily}}}}
serviceTemplate:
  metadata: {labels: {exposed: "true"}}
  spec: {type: NodePort, externalTrafficPolicy: Local}
podTemplate:
  spec:
    volumes: [{name: shared, emptyDir: {}}]
    containers:
    - name: logs
      image: logs
      ports: [{containerPort: 9000}]
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
    - name: member
      env: [{name: TZ, value: UTC}]
      volumeMounts: [{name: shared, mountPath: /a}, {name: shared, mountPath: /b}]
`

// TestTemplates adds templates to a running cluster. They reach all objects, and the operator then comes to rest.
func TestTemplates(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)

	c.setSpec(t, templates)
	c.waitFor(t, "the missing ServiceAccount stops no member", func(r *api.RaftCluster) bool {
		stalled := condition(r, api.ConditionStalled)
		return strings.Contains(stalled.Message, `serviceaccount "cloud" not found`) && r.Status.ReadyReplicas == 3
	})
	c.kubectl(t, "create", "serviceaccount", "cloud")
	r := c.waitReady(t)
	if message := condition(r, api.ConditionReady).Message; strings.Contains(message, "admission") {
		t.Errorf("nothing has changed the objects, but Ready says: %s", message)
	}

	for _, x := range []struct{ object, fields, want string }{
		{"pod/demo-0", "{.spec.serviceAccountName} {.spec.containers[*].name}", "cloud member logs"},
		{"pod/demo-0", "{.spec.containers[0].env[*].name}", "POD_NAME POD_NAMESPACE TZ"},
		{"service/demo", "{.metadata.labels.exposed} {.spec.externalTrafficPolicy}", "true Local"},
		{"pvc/data-demo-0", "{.metadata.labels.snapshots}", "daily"},
		{"serviceaccount/cloud", "{.metadata.ownerReferences}", ""},
	} {
		if got := c.kubectl(t, "get", x.object, "-o", "jsonpath="+x.fields); got != x.want {
			t.Errorf("%s has %q, want %q", x.object, got, x.want)
		}
	}
	c.checkUnchanged(t, 3*time.Second, r.ResourceVersion)
}
