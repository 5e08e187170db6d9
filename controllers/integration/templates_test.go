//go:build integration

package integration

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers"
	"raftsman.dev/controllers/resource"
)

// templates is a spec with a sidecar, and with one volume that the member mounts twice.
const templates = `
replicas: 3
serviceAccountName: cloud
storage: {claimTemplate: {metadata: {labels: {snapshots: daily}}}}
serviceTemplate:
  metadata: {labels: {exposed: "true"}}
  spec: {type: NodePort, externalTrafficPolicy: Local, ports: [{port: 2379, nodePort: 30079, appProtocol: tls}]}
podTemplate:
  spec:
    securityContext: {fsGroup: 1000}
    volumes: [{name: shared, emptyDir: {}}]
    containers:
    - name: logs
      image: logs
      ports: [{containerPort: 9000}]
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
    - name: member
      env: [{name: TZ, value: UTC}]
      securityContext: {runAsUser: 1000}
      volumeMounts: [{name: shared, mountPath: /a}, {name: shared, mountPath: /b}]
`

// This test adds templates to a running cluster. They reach all objects, and then the operator stops writing.
func TestTemplatesReachAllObjects(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)

	// The templates refer to a ServiceAccount that does not exist yet, so the rollout must wait for it.
	c.setSpec(t, templates)
	c.waitFor(t, "the missing ServiceAccount stops no member", func(r *api.RaftCluster) bool {
		stalled := condition(r, api.ConditionStalled)
		return strings.Contains(stalled.Message, `serviceaccount "cloud" not found`) && r.Status.ReadyReplicas == 3
	})
	c.kubectl(t, "create", "serviceaccount", "cloud")
	r := c.waitReady(t)
	if message := condition(r, api.ConditionReady).Message; strings.Contains(message, "admission") {
		t.Errorf("Ready message = %q, want no report of changes by admission", message)
	}

	for _, x := range []struct{ object, fields, want string }{
		{"pod/demo-0", "{.spec.serviceAccountName} {.spec.containers[*].name}", "cloud member logs"},
		{"pod/demo-0", "{.spec.containers[0].env[*].name}", "POD_NAME POD_NAMESPACE TZ"},
		{"pod/demo-0", "{.spec.securityContext['fsGroup', 'runAsNonRoot']}", "1000 true"},
		{"pod/demo-0", "{.spec.containers[0].securityContext['runAsUser', 'readOnlyRootFilesystem']}", "1000 true"},
		{"service/demo", "{.metadata.labels.exposed} {.spec.externalTrafficPolicy}", "true Local"},
		{"service/demo", "{.spec.ports[*]['nodePort', 'appProtocol', 'targetPort']}", "30079 tls client"},
		{"pvc/data-demo-0", "{.metadata.labels.snapshots}", "daily"},
		{"serviceaccount/cloud", "{.metadata.ownerReferences}", ""},
	} {
		if got := c.kubectl(t, "get", x.object, "-o", "jsonpath="+x.fields); got != x.want {
			t.Errorf("%s has %q, want %q", x.object, got, x.want)
		}
	}
	c.checkNotWrittenFor(t, 3*time.Second, r.ResourceVersion)
}

// This test replaces the common metadata of a running cluster. The new metadata reaches all objects. It also reaches
// new claims, although a policy rejects the claims that the StatefulSet's immutable template would create.
func TestCommonMetadata(t *testing.T) {
	c := newCluster(t, "{replicas: 1, commonMetadata: {labels: {old: a}, annotations: {old: a}}}")
	c.runOperator(t, func(o *controllers.Options) { o.CommonMetadata.Labels = map[string]string{"team": "platform"} })
	c.waitReady(t)

	// Require the label "team" on claims, and then scale out with that label.
	c.installPolicy(t, "Validating", "", "persistentvolumeclaims",
		`  validations: [{expression: "object.metadata.?labels.team.hasValue()"}]`,
		func(err error, _ client.Object) bool { return err != nil },
		&corev1.PersistentVolumeClaim{Spec: claimSpec()})
	c.setSpec(t, "{replicas: 3, commonMetadata: {labels: {team: shop}, annotations: {contact: b}}}")
	c.waitReady(t)
	c.checkSettledMembers(t, 3)

	// Create a RaftBackup and its Job, so that these kinds are checked too. The schedule has the longest valid name.
	longest := strings.Repeat("a", 63)
	c.mustApplyKind(t, api.KindBackupSchedule, longest,
		"{schedule: '@every 1s', keep: {all: true}, backup: {"+backupSpec+"}}")
	c.waitJob(t, resource.BackupJobName(&c.waitBackups(t, 1)[0]))

	// Print each object's name, followed by the values of the new and the old label and annotation.
	const fields = `jsonpath={range .items[*]}{.metadata.name} ` +
		`{.metadata.labels['team', 'old']} {.metadata.annotations['contact', 'old']}{"\n"}{end}`
	for _, kind := range []string{"sts", "pods", "pvc", "services", "secrets", "pdb", "sa", "jobs", "raftbackups"} {
		objects := c.kubectl(t, "get", kind, "-l", api.LabelManagedBy+"=raftsman-operator", "-o", fields)
		for object := range strings.SplitSeq(strings.TrimSpace(objects), "\n") {
			if _, got, _ := strings.Cut(object, " "); got != "shop b" {
				t.Errorf("%s: got %q, want only the new label and annotation, \"shop b\"", kind, object)
			}
		}
	}

	// The CA Secret is in the operator's namespace, and gets the operator's metadata instead.
	cas := &corev1.Secret{}
	key := client.ObjectKey{Namespace: "raftsman-system", Name: "raftsman-ca." + c.namespace + ".demo"}
	if err := c.suite.api.Get(t.Context(), key, cas); err != nil || cas.Labels["team"] != "platform" {
		t.Errorf("labels of the CA Secret = %v (error %v), want the operator's team=platform", cas.Labels, err)
	}
}
