package act

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	quantity "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/resource"
)

// These tests perform actions against a fake API server with the three-member RaftCluster "demo" (see fixture). The
// actor's cache never changes, so a change on the server is one that the planner has not seen. f.sent lists the
// requests that were sent, and f.wantRefused performs an action and checks that it fails without sending any.

// These actions are valid for an unmodified fixture.
var (
	evictPod        = model.EvictPod{Pod: plannedPod(1), StatefulSet: plannedSet()}
	deletePod       = model.DeletePod{Pod: plannedPod(1), StatefulSet: plannedSet()}
	deleteUsedClaim = model.DeleteClaim{Claim: plannedClaim(1), Pod: new(plannedPod(1))}
	deleteFreeClaim = model.DeleteClaim{Claim: plannedClaim(3)}
	expandClaim     = model.ExpandClaim{Claim: plannedClaim(1), Size: quantity.MustParse("2Gi")}
	modifyClaim     = model.ModifyClaim{Claim: plannedClaim(1), AttributesClass: "gold"}
	setClaimOwner   = model.SetClaimOwner{Claim: plannedClaim(1)}
	scaleIn         = model.ScaleStatefulSet{StatefulSet: plannedSet(), Replicas: 2}
	recreateSet     = model.RecreateStatefulSet{StatefulSet: plannedSet()}
	applyObjects    = model.ApplyObjects{StatefulSet: plannedSet(), Replicas: 3}
	openToClients   = model.OpenToClients{Leader: plannedPod(0)}
)

// example is an action together with the requests that it sends if nothing has changed since the observation.
type example struct {
	action model.Action
	sends  []string
}

func examples() []example {
	request := []string{"request https://192.0.2.0:2382 for " + clusterID}
	first := plannedPod(0)
	return []example{
		{evictPod, []string{"evict Pod demo-1 if uid-demo-1"}},
		{deletePod, []string{"delete Pod demo-1 if uid-demo-1"}},
		{deleteUsedClaim, []string{"delete PersistentVolumeClaim data-demo-1 if uid-data-demo-1"}},
		{deleteFreeClaim, []string{"delete PersistentVolumeClaim data-demo-3 if uid-data-demo-3"}},
		{expandClaim, []string{"patch PersistentVolumeClaim data-demo-1"}},
		{modifyClaim, []string{"patch PersistentVolumeClaim data-demo-1"}},
		{setClaimOwner, []string{"patch PersistentVolumeClaim data-demo-1"}},
		{model.AnnotateClaim{Claim: plannedClaim(1)}, []string{"patch PersistentVolumeClaim data-demo-1"}},
		{scaleIn, []string{"patch StatefulSet demo"}},
		{recreateSet, []string{
			"patch Pod demo-0", "patch Pod demo-1", "patch Pod demo-2", "delete StatefulSet demo if uid-set, Orphan",
		}},
		{applyObjects, []string{
			"apply ServiceAccount", "apply Service", "apply Service", "apply PodDisruptionBudget",
			"create Pod demo-0", "apply StatefulSet",
		}},
		{model.SetMinAvailable{MinAvailable: 2}, []string{"apply PodDisruptionBudget"}},
		{model.PatchStatus{Initialized: true}, []string{"update the status"}},
		{
			model.DeleteJob{Job: model.Job{Name: "demo-restore", UID: "uid-demo-restore"}},
			[]string{"delete Job demo-restore if uid-demo-restore, Foreground"},
		},
		{openToClients, request},
		{model.BootstrapCluster{Pod: first}, request},
		{model.ChangeMembership{Leader: first, Remove: []string{"member-2"}}, request},
		{model.TransferLeadership{Leader: first, To: plannedPod(1)}, request},
		{model.SetAccess{Pod: first}, request},
		{model.RequestMigration{Pod: first}, request},
		{model.SetRole{Leader: first}, request},
	}
}

func kind(action model.Action) string { return model.Step{Action: action}.Kind() }

// Each action sends only the expected requests. Deletions carry the UID of the observed object, and requests to members
// use TLS and carry the cluster ID.
func TestActionsSendExpectedRequests(t *testing.T) {
	for _, e := range append(examples(), example{action: model.None{}}, example{action: model.Wait{}}) {
		t.Run(kind(e.action), func(t *testing.T) {
			f := newFixture(t)
			if err := f.perform(e.action); err != nil {
				t.Errorf("Perform: %v", err)
			}
			if !slices.Equal(f.sent, e.sends) {
				t.Errorf("requests = %q, want %q", f.sent, e.sends)
			}
		})
	}
}

func TestNoStepForAnOutdatedRaftCluster(t *testing.T) {
	for change, apply := range map[string]func(*fixture){
		"spec changed": func(f *fixture) {
			live := f.cluster.DeepCopy()
			live.Spec.Paused = true
			f.must(f.server.Update(f.t.Context(), live))
		},
		"status written by another operator": func(f *fixture) {
			live := f.cluster.DeepCopy()
			live.Status.HibernatedReplicas = 3
			f.must(f.server.Status().Update(f.t.Context(), live))
		},
		"deleted":   func(f *fixture) { f.remove("demo", &api.RaftCluster{}) },
		"other UID": func(f *fixture) { f.cluster.UID = "uid-deleted" },
		"terminating": func(f *fixture) {
			f.terminate("demo", f.cluster)
			f.get("demo", f.cluster)
		},
	} {
		t.Run(change, func(t *testing.T) {
			f := newFixture(t)
			apply(f)
			for _, e := range examples() {
				f.wantRefused(e.action, ErrChanged)
			}
		})
	}
}

// Each case changes one object on the API server, while the cache still shows the observed object. The actions that
// depend on that object must fail without sending anything. The first and the last case need no change, because their
// actions already contradict the fixture, in which the claim is bound and the StatefulSet exists.
func TestNoStepForAChangedObject(t *testing.T) {
	type actions = []model.Action
	needPod := actions{evictPod, deletePod, deleteUsedClaim}
	needClaim := actions{deleteUsedClaim, expandClaim, modifyClaim, setClaimOwner}
	needTemplate := actions{evictPod, deletePod}
	needSize := actions{scaleIn, recreateSet, applyObjects}

	for _, c := range []struct {
		change  string
		refused actions
		apply   func(*fixture)
	}{
		{"claim has been bound", actions{model.DeleteEmptyClaim{Claim: plannedClaim(1)}}, func(*fixture) {}},
		{"Pod recreated", needPod, func(f *fixture) { f.recreate("demo-1", &corev1.Pod{}) }},
		{"Pod deleted", needPod, func(f *fixture) { f.remove("demo-1", &corev1.Pod{}) }},
		{"Pod terminating", needPod, func(f *fixture) { f.terminate("demo-1", &corev1.Pod{}) }},
		{"Pod has another address", needPod, func(f *fixture) {
			pod := &corev1.Pod{}
			f.get("demo-1", pod)
			pod.Status.PodIP = "192.0.2.9"
			f.must(f.server.Status().Update(f.t.Context(), pod))
		}},

		{"claim recreated", needClaim, func(f *fixture) { f.recreate("data-demo-1", &corev1.PersistentVolumeClaim{}) }},
		{"claim terminating", needClaim, func(f *fixture) {
			f.terminate("data-demo-1", &corev1.PersistentVolumeClaim{})
		}},
		{"claim holds another member", actions{deleteUsedClaim}, func(f *fixture) {
			claim := &corev1.PersistentVolumeClaim{}
			f.replace("data-demo-1", claim, func() { claim.Annotations[api.AnnotationMember] = "member-9" })
		}},
		{"claim is larger than the spec", actions{expandClaim}, func(f *fixture) {
			claim := &corev1.PersistentVolumeClaim{}
			f.replace("data-demo-1", claim, func() {
				claim.Spec.Resources.Requests[corev1.ResourceStorage] = quantity.MustParse("3Gi")
			})
		}},
		{"free claim has a Pod", actions{deleteFreeClaim}, func(f *fixture) {
			pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "demo-3"}}
			f.must(f.server.Create(f.t.Context(), pod))
		}},

		{"StatefulSet scaled out", append(actions{deleteFreeClaim}, needSize...), func(f *fixture) { f.scale(4) }},
		{"StatefulSet recreated", needTemplate, func(f *fixture) { f.recreate("demo", &appsv1.StatefulSet{}) }},
		{"StatefulSet has a new template", needTemplate, func(f *fixture) {
			set := &appsv1.StatefulSet{}
			f.replace("demo", set, func() { set.Generation = 7 })
		}},
		{"StatefulSet has larger volumes", needSize, func(f *fixture) {
			set := &appsv1.StatefulSet{}
			f.replace("demo", set, func() {
				requests := set.Spec.VolumeClaimTemplates[0].Spec.Resources.Requests
				requests[corev1.ResourceStorage] = quantity.MustParse("2Gi")
			})
		}},
		{"StatefulSet deleted", slices.Concat(needTemplate, needSize, actions{deleteFreeClaim}), func(f *fixture) {
			f.remove("demo", &appsv1.StatefulSet{})
		}},
		{"StatefulSet not in the cache yet", actions{model.ApplyObjects{Replicas: 1}}, func(*fixture) {}},
	} {
		for _, action := range c.refused {
			t.Run(c.change+"/"+kind(action), func(t *testing.T) {
				f := newFixture(t)
				c.apply(f)
				f.wantRefused(action, ErrChanged)
			})
		}
	}
}

func TestObjectsOfOtherOwnersStayUnchanged(t *testing.T) {
	f := newFixture(t)
	set := &appsv1.StatefulSet{}
	f.replace("demo", set, func() { set.OwnerReferences[0].UID = "uid-other" })
	f.wantRefused(scaleIn, ErrInvalid)

	if err := f.perform(applyObjects); !errors.Is(err, ErrInvalid) {
		t.Errorf("ApplyObjects: error = %v, want ErrInvalid", err)
	}
	if slices.Contains(f.sent, "apply StatefulSet") {
		t.Errorf("requests = %q, want no apply of the StatefulSet", f.sent)
	}
	if !slices.Contains(f.sent, "apply Service") {
		t.Errorf("requests = %q, want the other objects to be applied", f.sent)
	}
}

// The Job of a restore or a recovery modifies a member's volume, so it must not start while any member may be running.
func TestJobStartsOnlyWhenNoMemberRuns(t *testing.T) {
	f := newFixture(t)
	recovery := &api.RecoveryStatus{Phase: api.PhaseRunning, Survivor: "demo-0", NewClusterID: newClusterID}
	f.setStatus(api.RaftClusterStatus{ClusterID: clusterID, Recovery: recovery})
	run := model.RunJob{Member: "demo-0", Key: newClusterID}

	// The fixture's Pods are still running.
	f.wantRefused(run, ErrChanged)

	// The member's Pod is gone, but the StatefulSet is about to create it again.
	f.stopPods()
	f.scale(1)
	f.wantRefused(run, ErrChanged)

	// The Pod of another member still exists.
	f.scale(0)
	other := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "demo-2"}}
	other.Labels = resource.ClusterLabel(f.cluster)
	f.must(f.server.Create(t.Context(), other))
	f.wantRefused(run, ErrChanged)

	f.stopPods()
	if err := f.perform(run); err != nil {
		t.Errorf("RunJob without Pods: %v", err)
	}
	if want := []string{"create Job demo-recovery"}; !slices.Equal(f.sent, want) {
		t.Errorf("requests = %q, want %q", f.sent, want)
	}
	if err := f.perform(run); !errors.Is(err, ErrChanged) {
		t.Errorf("RunJob with an existing Job: error = %v, want ErrChanged", err)
	}
}

func TestClusterIsBootstrappedOnlyOnce(t *testing.T) {
	f := newFixture(t)
	bootstrap := model.PatchStatus{BootstrapMember: "member-0"}
	f.wantRefused(bootstrap, ErrChanged) // the status already has a cluster ID

	initialized := metav1.Condition{Type: api.ConditionInitialized, Status: metav1.ConditionTrue}
	f.setStatus(api.RaftClusterStatus{Conditions: []metav1.Condition{initialized}})
	f.wantRefused(bootstrap, ErrChanged)

	f.setStatus(api.RaftClusterStatus{})
	f.must(f.perform(bootstrap))
	live := &api.RaftCluster{}
	f.get("demo", live)
	if want := model.ClusterIDFor(string(live.UID), "member-0"); live.Status.ClusterID != want {
		t.Errorf("ClusterID = %q, want %q", live.Status.ClusterID, want)
	}
}

// A recovery generates the new cluster ID before its Job runs. The new ID takes effect in the same write that abandons
// the old ID.
func TestRecoveryReplacesTheClusterID(t *testing.T) {
	f := newFixture(t)
	// Start with a full list of abandoned cluster IDs, so that the recovery pushes out the oldest.
	var earlier []string
	for n := range maxAbandoned {
		earlier = append(earlier, fmt.Sprint("earlier-", n))
	}
	f.setStatus(api.RaftClusterStatus{ClusterID: clusterID, AbandonedClusterIDs: slices.Clone(earlier)})

	f.must(f.perform(model.PatchStatus{Recovery: &api.RecoveryStatus{Phase: api.PhaseStopping}}))
	if got := f.cluster.Status.ClusterID; got != clusterID {
		t.Fatalf("ClusterID while stopping = %s, want the old ID %s", got, clusterID)
	}
	if got := f.cluster.Status.Recovery.NewClusterID; got != newClusterID {
		t.Fatalf("Recovery.NewClusterID = %s, want %s", got, newClusterID)
	}

	starting := f.cluster.Status.Recovery.DeepCopy()
	starting.Phase = api.PhaseStarting
	f.must(f.perform(model.PatchStatus{Recovery: starting}))
	if got := f.cluster.Status.ClusterID; got != newClusterID {
		t.Errorf("ClusterID while starting = %s, want the new ID %s", got, newClusterID)
	}
	want := append(earlier[1:], clusterID)
	if got := f.cluster.Status.AbandonedClusterIDs; !slices.Equal(got, want) {
		t.Errorf("AbandonedClusterIDs = %v, want %v", got, want)
	}
}

// Each error wraps its cause, and matches the sentinel from which the reconciler decides how to retry.
func TestErrorsMatchRetrySentinel(t *testing.T) {
	pods := corev1.Resource("pods")
	forbidden := apierrors.NewForbidden(pods, "demo", errors.New("quota"))
	for _, c := range []struct {
		name   string
		action model.Action
		cause  error
		want   error
	}{
		{"the budget allows no eviction", evictPod, apierrors.NewTooManyRequests("budget", 0), ErrTemporary},
		{"the API server is overloaded", deletePod, apierrors.NewTooManyRequests("overload", 1), ErrTemporary},
		{"the UID precondition fails", deletePod, apierrors.NewConflict(pods, "demo-1", io.EOF), ErrChanged},
		{"admission rejects an object", applyObjects, forbidden, ErrInvalid},
		{"an expansion fails after its dry run", expandClaim, forbidden, ErrTemporary},
		{"the API server is down", deletePod, apierrors.NewServiceUnavailable("down"), nil},
		{"a member's response is lost", openToClients, io.ErrUnexpectedEOF, ErrTemporary},
		{"the leader has changed", openToClients, &admin.Error{Reason: admin.ReasonNotLeader}, ErrTemporary},
		{"the member has another cluster", openToClients, &admin.Error{Reason: admin.ReasonOtherCluster}, nil},
		{"the request is invalid", openToClients, &admin.Error{Reason: admin.ReasonInvalid}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t)
			f.rejection, f.memberError = c.cause, c.cause
			err := f.perform(c.action)

			// A member's rejection is sent as JSON, so the error contains a decoded copy instead of the cause itself.
			_, decoded := errors.AsType[*admin.Error](err)
			if !decoded && !errors.Is(err, c.cause) {
				t.Errorf("error = %v, want it to wrap %v", err, c.cause)
			}
			for _, sentinel := range []error{ErrChanged, ErrTemporary, ErrInvalid} {
				if got, want := errors.Is(err, sentinel), errors.Is(c.want, sentinel); got != want {
					t.Errorf("errors.Is(%q, %q) = %t, want %t", err, sentinel, got, want)
				}
			}
		})
	}
}
