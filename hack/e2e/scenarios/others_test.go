package scenarios

import (
	"context"
	"fmt"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"

	api "raftsman.dev/api/v1beta1"
)

// requestsPolicy sets CPU requests and spreads Pods in every StatefulSet of a namespace, as GKE Autopilot and cluster
// administrators do.
const requestsPolicy = `
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: e2e-requests}
spec:
  failurePolicy: Fail
  reinvocationPolicy: IfNeeded
  matchConstraints:
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: others}}
    resourceRules: [{apiGroups: [apps], apiVersions: [v1], resources: [statefulsets], operations: [CREATE, UPDATE]}]
  mutations:
  - patchType: JSONPatch
    jsonPatch:
      expression: >
        [JSONPatch{op: "add", path: "/spec/template/spec/containers/0/resources",
           value: Object.spec.template.spec.containers.resources{requests: {"cpu": "11m"}}},
         JSONPatch{op: "add", path: "/spec/template/spec/topologySpreadConstraints",
           value: [Object.spec.template.spec.topologySpreadConstraints{
           maxSkew: 3, topologyKey: "kubernetes.io/hostname", whenUnsatisfiable: "ScheduleAnyway",
           labelSelector: Object.spec.template.spec.topologySpreadConstraints.labelSelector{matchLabels: {"a": "b"}}}]}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: e2e-requests}
spec: {policyName: e2e-requests}
`

// changesByOthers applies changes by others to a cluster whose volumes are deleted with it. The operator tolerates an
// admission policy. It reverts edits of the StatefulSet, before they affect a Pod, and of the disruption budget.
// Neither a GitOps tool that prunes by label nor deleting the StatefulSet loses data.
func (s *suite) changesByOthers(t *testing.T) {
	s.needKubernetes(t, "1.37", "the admission policies of this scenario")

	c := s.newCluster(t, "others", "kept",
		"{replicas: 3, resources: {requests: {cpu: 10m}}, storage: {retention: {whenDeleted: Delete}}}")
	id := c.awaitReady(t, 3).Status.ClusterID
	c.put(t, "among", "others")

	s.applyForScenario(t, requestsPolicy)
	requests := "jsonpath={.spec.template.spec.containers[0].resources.requests.cpu}"
	c.until(t, "the policy is active", func(ctx context.Context) error {
		cpu, err := s.k.Run(ctx, s.k.Kubectl, "annotate", "statefulset", "-n", c.namespace, c.name, "trial=1",
			"--dry-run=server", "-o", requests)
		if err == nil && cpu != "11m" {
			err = fmt.Errorf("the StatefulSet requests %q", cpu)
		}
		return err
	})
	c.patch(t, `{"spec":{"podTemplate":{"metadata":{"annotations":{"e2e.raftsman.dev/roll":"by-policy"}}}}}`)
	c.awaitReady(t, 3)
	if cpu := s.kubectl(t, "get", "statefulset", "-n", c.namespace, c.name, "-o", requests); cpu != "11m" {
		t.Errorf("the StatefulSet requests %q", cpu)
	}

	pods := c.uids(t)
	s.kubectl(t, "patch", "statefulset", "-n", c.namespace, c.name, "--type=merge", "-p",
		`{"spec":{"template":{"spec":{"nodeSelector":{"no-such":"label"}}}}}`)
	c.until(t, "the edit is reverted", func(ctx context.Context) error {
		selector, err := s.k.Run(ctx, s.k.Kubectl, "get", "statefulset", "-n", c.namespace, c.name, "-o",
			"jsonpath={.spec.template.spec.nodeSelector}")
		if err == nil && selector != "" {
			err = fmt.Errorf("the node selector is %s", selector)
		}
		return err
	})
	c.awaitReady(t, 3)
	if now := c.uids(t); !slices.Equal(now, pods) {
		t.Errorf("an edit of the StatefulSet replaced Pods: they are %v, were %v", now, pods)
	}

	s.kubectl(t, "patch", "pdb", "-n", c.namespace, c.name, "--type=merge", "-p", `{"spec":{"minAvailable":0}}`)
	c.until(t, "the edit of the disruption budget is reverted", func(ctx context.Context) error {
		least, err := s.k.Run(ctx, s.k.Kubectl, "get", "pdb", "-n", c.namespace, c.name, "-o",
			"jsonpath={.spec.minAvailable}")
		if err == nil && least != "2" {
			err = fmt.Errorf("minAvailable is %s", least)
		}
		return err
	})

	// A GitOps tool that tracks its application by label deletes what carries the label and is not in the repository.
	s.kubectl(t, "delete", "pvc", "-n", c.namespace, "-l", api.LabelInstance+"="+c.name, "--timeout=60s")
	c.awaitVolumes(t, 3)

	before := c.ids(t, 3)
	s.kubectl(t, "delete", "statefulset", "-n", c.namespace, c.name, "--timeout=60s")
	c.until(t, "new Pods run", func(ctx context.Context) error {
		all, err := s.k.Pods(ctx, c.namespace, api.LabelCluster+"="+c.name)
		fresh := 0
		for _, p := range all {
			if p.Status.Phase == corev1.PodRunning && !slices.Contains(pods, string(p.UID)) {
				fresh++
			}
		}
		if err == nil && fresh != 3 {
			err = fmt.Errorf("%d new Pods run", fresh)
		}
		return err
	})
	c.awaitReady(t, 3)
	c.oneCluster(t, 3, id)
	c.requireSameIDs(t, before)
	if got := c.read(t, "among"); got != "others" {
		t.Errorf("the key holds %q", got)
	}
	c.deleteAndWait(t, 0)
}
