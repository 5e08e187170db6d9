//go:build integration

package integration

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	corev1 "k8s.io/api/core/v1"

	api "raftsman.dev/api/v1beta1"
)

// Invalid specs are rejected with a message that tells the user what to do.
func TestInvalidSpecsAreRejected(t *testing.T) {
	c := newCluster(t, "")
	for i, r := range slices.Concat(invalidSpecs(), invalidTemplates(), invalidAccessEntries()) {
		t.Run(r.name, func(t *testing.T) {
			one := *c
			one.name = fmt.Sprintf("refused-%d", i)
			if r.before != "" {
				if err := one.apply(t.Context(), r.before); err != nil {
					t.Fatalf("the spec before: %v", err)
				}
			}
			err := one.apply(t.Context(), strings.ReplaceAll(r.spec, "NAME-", one.name+"-"))
			if !apierrors.IsInvalid(err) || !strings.Contains(err.Error(), r.wantErr) {
				t.Errorf("%s: got %v, want an error that contains %q", r.spec, err, r.wantErr)
			}
		})
	}

	// One message covers all rules for names: a name must start with a letter, be short enough, and have no dots.
	for _, name := range []string{"1st", strings.Repeat("a", 46), "a.b"} {
		t.Run("name "+name, func(t *testing.T) {
			one := *c
			one.name = name
			err := one.apply(t.Context(), "{}")
			if !apierrors.IsInvalid(err) ||
				!strings.Contains(err.Error(), "metadata.name must be at most 45 characters") {
				t.Errorf("error = %v, want Invalid with \"metadata.name must be at most 45 characters\"", err)
			}
		})
	}
}

// S3 options must be rejected for Azure, because a silently ignored objectLock would leave backups unprotected.
func TestAzureRejectsOptionsOfS3(t *testing.T) {
	c := newCluster(t, "")
	for field, value := range map[string]string{
		"region":               "a",
		"pathStyle":            "true",
		"objectLock":           "{mode: Governance, retention: 24h}",
		"serverSideEncryption": "{algorithm: AES256}",
	} {
		spec := fmt.Sprintf("{backup: {target: {azure: {storageAccount: abc, container: abc, %s: %s}}}}", field, value)
		err := c.apply(t.Context(), spec)
		if want := "azure." + field; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error that contains %q", spec, err, want)
		}
	}
}

func TestEmptySpecGetsDefaults(t *testing.T) {
	c := newCluster(t, "{}")
	s := c.get(t).Spec
	if s.Replicas == nil {
		t.Fatal("replicas is not set, want 3")
	}
	checkEqual(t, "replicas", *s.Replicas, 3)
	checkEqual(t, "storage.size", s.Storage.Size.String(), "1Gi")
	checkEqual(t, "electionTimeout", s.ElectionTimeout, "1s")
	checkEqual(t, "heartbeatInterval", s.HeartbeatInterval, "100ms")
	checkEqual(t, "whenDeleted", s.Storage.Retention.WhenDeleted, api.Retain)
	checkEqual(t, "whenScaled", s.Storage.Retention.WhenScaled, api.Delete)

	// Without this field, helm --wait returns before the operator has seen the object.
	if got := c.kubectl(t, "get", "raft/demo", "-o", "jsonpath={.status.observedGeneration}"); got != "0" {
		t.Errorf("the observed generation of a new RaftCluster is %q, want 0", got)
	}
}

// TestSpecThatKubernetesRefuses checks a spec that passes the CRD's validation and is rejected when the StatefulSet is
// applied. The status reports this once, and a valid spec solves it.
func TestSpecThatKubernetesRefuses(t *testing.T) {
	c := newCluster(t, "{replicas: 3, resources: {requests: {memory: 2Gi}, limits: {memory: 1Gi}}}")
	c.runOperator(t)
	r := c.waitFor(t, "Stalled by InvalidSpec", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionStalled).Reason == api.ReasonInvalidSpec
	})
	checkNoCondition(t, r, api.ConditionReconciling)
	checkConditionNotTrue(t, r, api.ConditionReady)
	checkContains(t, "Stalled message", condition(r, api.ConditionStalled).Message, "memory")

	c.checkNotWrittenFor(t, 4*time.Second, r.ResourceVersion)
	c.setSpec(t, "{replicas: 3}")

	c.waitReady(t)
	c.checkSettledMembers(t, 3)
}

// TestInvalidSidecarStopsNoMember checks that a template from which no Pod can be created never reaches the
// StatefulSet. With KUBERNETES=1.30, the API server would accept it there.
func TestInvalidSidecarStopsNoMember(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	set, pods := c.statefulSet(t), c.podUIDs(t)

	const sidecar = "{name: proxy, image: proxy, volumeMounts: [{name: misspelled, mountPath: /config}]}"
	c.setSpec(t, "{replicas: 3, podTemplate: {spec: {containers: ["+sidecar+"]}}}")
	c.waitFor(t, "Stalled by the misspelled volume", func(r *api.RaftCluster) bool {
		stalled := condition(r, api.ConditionStalled)
		return stalled.Reason == api.ReasonInvalidSpec && strings.Contains(stalled.Message, "misspelled")
	})

	if now := c.statefulSet(t); now.Generation != set.Generation {
		t.Errorf("the StatefulSet now has the containers %+v, want it unchanged", now.Spec.Template.Spec.Containers)
	}
	if now := c.podUIDs(t); !maps.Equal(now, pods) {
		t.Errorf("Pod UIDs = %v, want the unchanged %v", now, pods)
	}
}

// TestPodsReturnDespiteInvalidSpec checks that Pods are recreated with the old template while Kubernetes rejects the
// one in the spec, both after the StatefulSet was scaled down by hand and after hibernation.
func TestPodsReturnDespiteInvalidSpec(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	const invalid = "resources: {requests: {memory: 2Gi}, limits: {memory: 1Gi}}"
	c.setSpec(t, "{replicas: 3, "+invalid+"}")

	c.waitFor(t, "Stalled by InvalidSpec", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionStalled).Reason == api.ReasonInvalidSpec
	})

	// Pods that were removed by hand come back.
	c.kubectl(t, "scale", "statefulset/demo", "--replicas=1")
	c.waitFor(t, "one Pod", func(r *api.RaftCluster) bool { return r.Status.ReadyReplicas < 3 })
	c.waitFor(t, "three members again", func(r *api.RaftCluster) bool { return r.Status.ReadyReplicas == 3 })

	// They also come back after hibernation.
	c.setSpec(t, "{replicas: 0, "+invalid+"}")

	c.waitFor(t, "hibernated", func(r *api.RaftCluster) bool {
		return r.Status.Replicas == 0 && r.Status.HibernatedReplicas == 3
	})
	c.setSpec(t, "{replicas: 3, "+invalid+"}")

	c.waitFor(t, "resumed from hibernation", func(r *api.RaftCluster) bool { return r.Status.ReadyReplicas == 3 })

	// A valid spec is rolled out as usual.
	c.setSpec(t, "{replicas: 3, resources: {requests: {memory: 1Gi}}}")

	c.waitReady(t)
	c.checkSettledMembers(t, 3)
}

// The operator does not change a Service or a StatefulSet that has its name but another owner, and reports them.
func TestObjectsOfOtherOwnersAreReported(t *testing.T) {
	c := newCluster(t, "")
	other := &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: "demo"},
		Spec:       corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: 80}}},
	}
	set, none := trialStatefulSet(t), int32(0)
	set.Namespace = c.namespace
	set.Name = "demo"
	set.Spec.Replicas = &none
	if err := errors.Join(c.suite.api.Create(t.Context(), other), c.suite.api.Create(t.Context(), set)); err != nil {
		t.Fatal(err)
	}

	c.setSpec(t, "{}")

	c.runOperator(t)
	r := c.waitFor(t, "Stalled by InvalidSpec", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionStalled).Reason == api.ReasonInvalidSpec
	})

	for _, kind := range []string{"Service", "StatefulSet"} {
		checkContains(t, "Stalled message", condition(r, api.ConditionStalled).Message,
			kind+" demo exists but does not belong to this RaftCluster: choose another name")
	}

	if err := errors.Join(c.suite.api.Delete(t.Context(), other), c.suite.api.Delete(t.Context(), set)); err != nil {
		t.Fatal(err)
	}

	c.waitReady(t)
}
