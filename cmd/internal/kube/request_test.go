package kube

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	api "raftsman.dev/api/v1beta1"
)

// These tests cover the commands that ask the operator for a recovery, a restore or a clone, and then wait for its
// status. No operator runs, so each test supplies the status itself.

func ignoreProgress(string) {}

// withStatus returns a cluster whose fake API server calls status to fill in the status on every RaftCluster read.
func withStatus(t *testing.T, spec api.RaftClusterSpec, status func() api.RaftClusterStatus) Cluster {
	scheme, err := newScheme()
	if err != nil {
		t.Fatal(err)
	}

	get := func(
		ctx context.Context, c client.WithWatch, key client.ObjectKey, o client.Object, _ ...client.GetOption,
	) error {
		err := c.Get(ctx, key, o)
		if cluster, ok := o.(*api.RaftCluster); ok {
			cluster.Status = status()
		}
		return err
	}

	cluster := &api.RaftCluster{ObjectMeta: object("demo"), Spec: spec}
	cluster.UID = "uid"
	objects := fake.NewClientBuilder().WithScheme(scheme).WithObjects(cluster).Build()
	return Cluster{cluster, &Client{Objects: interceptor.NewClient(objects, interceptor.Funcs{Get: get})}}
}

// statusWith returns a status whose only condition is True and has the given type and reason.
func statusWith(kind, reason string) api.RaftClusterStatus {
	condition := metav1.Condition{Type: kind, Status: metav1.ConditionTrue, Reason: reason, Message: reason}
	return api.RaftClusterStatus{Conditions: []metav1.Condition{condition}}
}

// Another client has set spec.recovery. This client's attempt fails before it writes anything, so its cleanup must not
// remove that field.
func TestFailedRecoveryKeepsAnotherRequest(t *testing.T) {
	spec := api.RaftClusterSpec{Recovery: &api.RecoverySpec{Survivor: "demo-1"}}
	c := withStatus(t, spec, func() api.RaftClusterStatus { return api.RaftClusterStatus{} })

	const acceptDataLoss = false
	if _, err := c.PlanRecovery(t.Context(), acceptDataLoss, ignoreProgress); err == nil {
		t.Fatal("PlanRecovery without a survivor succeeded, want an error")
	}
	if err := c.RemoveRecoveryRequest(t.Context()); err != nil {
		t.Fatal(err)
	}

	var stored api.RaftCluster
	if err := c.client.Objects.Get(t.Context(), c.key(c.Name), &stored); err != nil {
		t.Fatal(err)
	}
	if stored.Spec.Recovery == nil {
		t.Error("spec.recovery was removed, want the other client's request to remain")
	}
}

// The recovery is complete, but its only member is then lost. AwaitRecovery must report that instead of waiting
// forever.
func TestSurvivorLostAfterRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		status := statusWith(api.ConditionStalled, api.ReasonAllMembersLost)
		status.Recovery = &api.RecoveryStatus{Phase: api.PhaseComplete}
		c := withStatus(t, api.RaftClusterSpec{}, func() api.RaftClusterStatus { return status })

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		err := c.AwaitRecovery(ctx, ignoreProgress)
		if err == nil || !strings.Contains(err.Error(), api.ReasonAllMembersLost) {
			t.Errorf("AwaitRecovery: error = %v, want one that contains %q", err, api.ReasonAllMembersLost)
		}
	})
}

// After a restore, the operator resumes operations that may never finish. AwaitMembers must then return as soon as the
// cluster is available, and report that it is not ready yet.
func TestRestoreDoesNotWaitForResumedOperations(t *testing.T) {
	for _, operation := range []api.OperationType{api.OperationRollingUpdate, api.OperationModifyVolumes} {
		synctest.Test(t, func(t *testing.T) {
			status := statusWith(api.ConditionAvailable, api.ReasonQuorumHealthy)
			status.Operation = &api.Operation{Type: operation}
			c := withStatus(t, api.RaftClusterSpec{}, func() api.RaftClusterStatus { return status })

			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()

			ready, err := c.AwaitMembers(ctx, ignoreProgress)
			if err != nil {
				t.Errorf("%s: error = %v, want none", operation, err)
			}
			if ready {
				t.Errorf("%s: ready = true, want false", operation)
			}
		})
	}
}

// CreateClone must fail if a quota keeps rejecting the clone's Pod, but tolerate a short rejection, which occurs while
// the quota still counts a deleted clone.
func TestRejectedClone(t *testing.T) {
	for rejectedFor, want := range map[time.Duration]error{
		rejectionTolerance / 2: nil,
		rejectionTolerance * 3: ErrCloneBlocked,
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			c := withStatus(t, api.RaftClusterSpec{}, func() api.RaftClusterStatus {
				if time.Since(began) < rejectedFor {
					return statusWith(api.ConditionProgressing, api.ReasonPodBlocked)
				}
				return statusWith(api.ConditionReady, "")
			})

			_, err := c.CreateClone(t.Context(), c.NewClone("copy", &api.RestoreOptions{}), ignoreProgress)
			if !errors.Is(err, want) {
				t.Errorf("Pod rejected for %v: CreateClone error = %v, want %v", rejectedFor, err, want)
			}
		})
	}
}
