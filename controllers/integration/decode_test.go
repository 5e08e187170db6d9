//go:build integration

package integration

import (
	"fmt"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
)

// TestUndecodableValuesAreRejected checks that the API server rejects values that Go cannot decode, and accepts similar
// values that it can. One undecodable object would stop the informer for all clusters.
func TestUndecodableValuesAreRejected(t *testing.T) {
	c := newCluster(t, "")
	const (
		probe  = `{podTemplate: {spec: {containers: [{name: a, image: a, livenessProbe: {httpGet: {port: %s}}}]}}}`
		spread = `{podTemplate: {spec: {topologySpreadConstraints: [
			{maxSkew: %s, topologyKey: a, whenUnsatisfiable: DoNotSchedule}]}}}`
	)

	// Each case has a spec with a placeholder, a value that must be rejected, and a value that must be accepted.
	for _, x := range []struct{ spec, bad, good string }{
		{`{resources: {requests: {cpu: "%s"}}}`, "1e1.5", "1e1"},
		{`{resources: {limits: {cpu: "%s"}}}`, "1e-2000000000", "1e-2"},
		{`{resources: {limits: {memory: %s}}}`, "1GB", "1G"},
		{`{requestLimits: {maxTxnWork: %s}}`, "3000000000", "2000000000"},
		{`{podTemplate: {spec: {securityContext: {runAsUser: %s}}}}`, "10000000000000000000", "1000"},
		{`{jobPodTemplate: {spec: {containers: [{name: raftsman, %s}]}}}`, "livenessProbe: {exec: 1}", "tty: true"},
		{`{jobPodTemplate: {spec: {containers: [%s]}}}`, "{name: a, livenessProbe: {exec: 1}}", ""},
		{`{autoCompaction: {revisions: %s}}`, "110000.00000000001", "110000"},
		{spread, "3000000000", "3"},
		{probe, "80808080808", "8080"},
		{probe, "80.8", "http"},
		{`{storage: {size: "%s"}}`, "1e1.5", "1e11"},
	} {
		if err := c.apply(t.Context(), fmt.Sprintf(x.spec, x.bad)); err == nil {
			t.Errorf("%s was accepted in %s, want an error", x.bad, x.spec)
		}
		c.setSpec(t, fmt.Sprintf(x.spec, x.good))
	}

	// The same applies to times in the status.
	live := c.get(t)
	for at, valid := range map[string]bool{
		"2026-01-02t03:04:05z":        false,
		"2026-01-02T03:04:05+99:00":   false,
		"2026-02-30T03:04:05Z":        false,
		"2026-01-02T03:04:05.5+02:00": true,
	} {
		status := fmt.Appendf(nil, `{"status":{"replicas":0,"readyReplicas":0,"votingMembers":0,"learners":0,
			"updatedReplicas":0,"tls":{"caExpirationTime":%q}}}`, at)
		patch := client.RawPatch(types.MergePatchType, status)
		err := c.suite.api.Status().Patch(t.Context(), live, patch, client.DryRunAll)
		if (valid && err != nil) || (!valid && !apierrors.IsInvalid(err)) {
			t.Errorf("time %s in the status: error = %v, want it accepted: %t", at, err, valid)
		}
	}
}

// The API server accepts a number that is almost an integer in a template. The operator must still manage the other
// clusters, and must neither build anything from that template nor stop repairing its cluster.
func TestUndecodableTemplateBlocksNoOtherCluster(t *testing.T) {
	const (
		spec = `{replicas: 3, podTemplate: {spec: {securityContext:
			{runAsUser: %s, runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}}}}`
		bad     = "1000.0000000001"
		problem = "spec.podTemplate of the RaftCluster: spec.securityContext.runAsUser is the number " + bad
	)
	c := newCluster(t, fmt.Sprintf(spec, "1000"))
	other := *c
	other.name = "other"
	other.setSpec(t, fmt.Sprintf(spec, bad))
	waitStalled := func(c *cluster) {
		c.waitFor(t, "the number is reported", func(r *api.RaftCluster) bool {
			stalled := condition(r, api.ConditionStalled)
			return stalled.Reason == api.ReasonInvalidSpec && strings.Contains(stalled.Message, problem)
		})
	}

	c.runOperator(t)
	c.waitReady(t)
	waitStalled(&other)
	if c.exists(t, other.name, &appsv1.StatefulSet{}) {
		t.Error("a StatefulSet was created without its template")
	}

	generation := c.statefulSet(t).Generation
	c.setSpec(t, fmt.Sprintf(spec, bad))
	waitStalled(c)
	lost := c.suite.sim.memberIDs(c.namespace)["demo-1"]
	c.kubectl(t, "delete", "pvc/data-demo-1", "pod/demo-1", "--wait=false")
	c.waitEventMessage(t, api.EventMemberReplaced, "demo-1")
	checkEqual(t, "generation of the StatefulSet", c.statefulSet(t).Generation, generation)

	c.setSpec(t, fmt.Sprintf(spec, "1000"))
	c.waitReplaced(t, "demo-1", lost)
}

// A Pod template may have at most 64 volumes, and a projected volume at most 32 sources. Without these limits, a
// template could have 256 times 256 sources.
func TestVolumesAreBounded(t *testing.T) {
	c := newCluster(t, "")
	apply := func(template string, volumes, sources int) error {
		var all []string
		for i := range volumes {
			list := strings.Repeat("{secret: {}}, ", sources)
			all = append(all, fmt.Sprintf("{name: v%d, projected: {sources: [%s]}}", i, list))
		}
		return c.apply(t.Context(), fmt.Sprintf("{%s: {spec: {volumes: [%s]}}}", template, strings.Join(all, ", ")))
	}

	if err := apply("podTemplate", 256, 256); !apierrors.IsInvalid(err) {
		t.Errorf("256 volumes with 256 sources: error = %v, want Invalid", err)
	}

	for _, template := range []string{"podTemplate", "jobPodTemplate"} {
		for _, err := range []error{apply(template, 65, 1), apply(template, 1, 33)} {
			if err == nil || !strings.Contains(err.Error(), "must have at most") {
				t.Errorf("%s beyond a limit: error = %v, want \"must have at most\"", template, err)
			}
		}
		if err := apply(template, 64, 32); err != nil {
			t.Errorf("%s at both limits: error = %v, want nil", template, err)
		}
	}
}
