package scenarios

import (
	"fmt"
	"testing"

	api "raftsman.dev/api/v1beta1"
)

// tolerantRuntime is a RuntimeClass. Admission adds its toleration to every Pod of that class.
const tolerantRuntime = `apiVersion: node.k8s.io/v1
kind: RuntimeClass
metadata: {name: e2e-tolerant}
handler: runc
scheduling: {tolerations: [{key: e2e-dedicated, operator: Exists}]}
`

// requiredAntiAffinity returns a Pod template whose Pods avoid the Pods that a term selects. All nodes are in the same
// topology domain, so the members could not run together if the term selected them.
func requiredAntiAffinity(term string) string {
	return `{metadata: {labels: {tenant: shop}}, spec: {affinity: {podAntiAffinity: {` +
		`requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: kubernetes.io/os, ` + term + `}]}}}}`
}

// restoreWithPlacementRules restores clusters in place whose Pod templates look as if they could not be scheduled. It
// then lets the scheduler really reject a Pod, and checks that the status says so.
func (s *suite) restoreWithPlacementRules(t *testing.T) {
	s.objectStore(t)
	s.applyForScenario(t, tolerantRuntime)
	const selectsTenants = "labelSelector: {matchExpressions: [{key: tenant, operator: Exists}]}, "

	s.restorePlaced(t, "other-tenants", requiredAntiAffinity(selectsTenants+"mismatchLabelKeys: [tenant]"))
	c := s.restorePlaced(t, "other-namespace", requiredAntiAffinity(selectsTenants+"namespaces: [elsewhere]"))
	c.checkSchedulerIsQuoted(t)

	s.kubectl(t, "taint", "node", "--all", "e2e-dedicated:NoSchedule")
	defer s.kubectl(t, "taint", "node", "--all", "e2e-dedicated-")
	s.restorePlaced(t, "tolerant", "{spec: {runtimeClassName: e2e-tolerant}}")
}

// restorePlaced creates a cluster with a Pod template in a new namespace, and restores it in place.
func (s *suite) restorePlaced(t *testing.T, namespace, podTemplate string) cluster {
	t.Helper()
	c := s.inNamespace(t, namespace, name)
	c.runDocs(t, docCredentials)
	spec := fmt.Sprintf("{backup: {archive: {interval: 1s}, target: %s}, podTemplate: %s}", s3Target, podTemplate)
	c.apply(t, fmt.Sprintf(fresh, c.namespace, c.name, spec))
	c.awaitReady(t, 3)
	c.awaitCondition(t, api.ConditionArchiving, api.ReasonChangesArchived, "")

	at := c.secondBetween(t, "state/before", "state/mistake")
	c.say("%s", c.runDocs(t, docRestoreInPlace, exampleTime, at))
	c.checkState(t, "state/before")
	return c
}

// checkSchedulerIsQuoted begins a restore whose Job does not tolerate a new taint, and cancels it.
func (c cluster) checkSchedulerIsQuoted(t *testing.T) {
	t.Helper()
	c.awaitCondition(t, api.ConditionArchiving, api.ReasonChangesArchived, "")
	at := c.secondBetween(t, "state/before", "state/mistake")
	status := c.get(t).Status

	node := status.Members[0].NodeName
	c.kubectl(t, "taint", "node", node, "e2e-repair:NoSchedule")
	untaint := undo(t, func() error {
		_, err := c.k.Run(t.Context(), c.k.Kubectl, "taint", "node", node, "e2e-repair-")
		return err
	})
	defer untaint()

	c.runDocs(t, docRestoreByHand, exampleBranch, status.Archive.Branch, exampleTime, at)
	c.awaitRestorePhase(t, api.PhaseRunning, "untolerated taint")
	c.awaitRestorePhase(t, api.PhaseRunning, "--cancel")

	// The other two members are a quorum, even while the first one has no node.
	c.plugin(t).start(t, "restore", "--cancel")
	c.awaitReason(t, api.ConditionAvailable, api.ReasonQuorumHealthy)
	untaint()
	c.awaitReady(t, 3)
	c.checkState(t, "state/before", "state/mistake")
}
