package observe

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// eventReader is a fake reader that lists events by the UID of the involved object, and counts the queries.
type eventReader struct {
	client.Reader
	byUID   map[string][]corev1.Event
	err     error
	queries int
}

func (r *eventReader) List(_ context.Context, list client.ObjectList, options ...client.ListOption) error {
	r.queries++
	o := client.ListOptions{}
	o.ApplyOptions(options)
	uid, _ := o.FieldSelector.RequiresExactMatch("involvedObject.uid")
	list.(*corev1.EventList).Items = append([]corev1.Event(nil), r.byUID[uid]...)
	return r.err
}

// event returns an event that was recorded at the given second. Only the order of the events matters.
func event(second int, kind, reason, message string) corev1.Event {
	at := time.Date(2026, 1, 2, 3, 4, second, 0, time.UTC)
	return corev1.Event{Type: kind, Reason: reason, Message: message, LastTimestamp: metav1.NewTime(at)}
}

func podWith(name string, change func(*corev1.PodStatus)) corev1.Pod {
	p := corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "n", Name: name, UID: types.UID("uid-" + name)}}
	p.Spec.NodeName = "node-1"
	change(&p.Status)
	return p
}

func waitingFor(reason, message string) func(*corev1.PodStatus) {
	return func(s *corev1.PodStatus) {
		s.ContainerStatuses = []corev1.ContainerStatus{
			{State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason, Message: message}}},
		}
	}
}

// terminatingPod returns a Pod that is being deleted and whose grace period ended the given time ago.
func terminatingPod(since time.Duration, finalizers ...string) corev1.Pod {
	p := podWith("demo-0", func(*corev1.PodStatus) {})
	p.DeletionTimestamp = &metav1.Time{Time: time.Now().Add(-since)}
	p.Finalizers = finalizers
	return p
}

func unscheduled(s *corev1.PodStatus) {
	s.Conditions = []corev1.PodCondition{
		{
			Type:    corev1.PodScheduled,
			Status:  corev1.ConditionFalse,
			Reason:  "Unschedulable",
			Message: "0/3 nodes are available",
		},
	}
}

// A Pod that cannot run is reported with the reason from Kubernetes. A Pod that is merely slow to start is not
// reported.
func TestBlockedPodsReportKubernetesReason(t *testing.T) {
	const failed = "create Pod demo-0 in StatefulSet demo failed error: "
	for name, c := range map[string]struct {
		pods   []corev1.Pod              // the cluster's only Pod, if it exists
		bound  bool                      // whether the Pod's claim has a volume
		dryRun error                     // the API server's response to a dry run that creates the Pod
		events map[string][]corev1.Event // keyed by the UID of the StatefulSet ("set"), the claim or the Pod
		want   string                    // the reason; empty if the Pod must not count as blocked
	}{
		"an event reports a full quota": {
			want: `pods "demo-0" is forbidden: exceeded quota: q`,
			events: map[string][]corev1.Event{"set": {
				event(1, "Normal", "SuccessfulCreate",
					"create Claim data-demo-0 Pod demo-0 in StatefulSet demo success"),
				event(1, "Warning", "FailedCreate", failed+`pods "demo-0" is forbidden: exceeded quota: q`),
			}},
		},
		"only the dry run reports a full quota": {
			want:   `pods "demo-0" is forbidden: exceeded quota: q`,
			dryRun: apierrors.NewForbidden(corev1.Resource("pods"), "demo-0", errors.New("exceeded quota: q")),
		},
		"the creation has succeeded after a failure": {
			want: "",
			events: map[string][]corev1.Event{"set": {
				event(1, "Warning", "FailedCreate", failed+"exceeded quota"),
				event(2, "Normal", "SuccessfulCreate", "create Pod demo-0 in StatefulSet demo successful"),
			}},
		},
		"the warning is about a Pod with a similar name": {
			want: "",
			events: map[string][]corev1.Event{
				"set": {event(1, "Warning", "FailedCreate", "create Pod demo-00 in StatefulSet demo failed error: x")},
			},
		},
		"no node fits": {
			bound: true,
			pods:  []corev1.Pod{podWith("demo-0", unscheduled)},
			want:  "Unschedulable: 0/3 nodes are available",
		},
		"the claim's StorageClass does not exist": {
			pods: []corev1.Pod{podWith("demo-0", unscheduled)},
			want: `no volume for claim data-demo-0: storageclass "x" not found`,
			events: map[string][]corev1.Event{
				"claim": {event(1, "Warning", "ProvisioningFailed", `storageclass "x" not found`)},
			},
		},
		"no existing volume fits the claim": {
			pods: []corev1.Pod{podWith("demo-0", unscheduled)},
			want: "no volume for claim data-demo-0: no persistent volumes available",
			events: map[string][]corev1.Event{
				"claim": {event(1, "Normal", "FailedBinding", "no persistent volumes available")},
			},
		},
		"the image cannot be pulled": {
			bound: true,
			pods:  []corev1.Pod{podWith("demo-0", waitingFor("ErrImagePull", "dial tcp: i/o timeout"))},
			want:  "ErrImagePull: dial tcp: i/o timeout",
		},
		"the kubelet rejects the container's user": {
			bound: true,
			pods: []corev1.Pod{
				podWith("demo-0",
					waitingFor("CreateContainerConfigError", "container has runAsNonRoot and image will run as root")),
			},
			want: "CreateContainerConfigError: container has runAsNonRoot and image will run as root",
		},
		"the start has continued after a warning": {
			bound: true,
			pods:  []corev1.Pod{podWith("demo-0", waitingFor("ContainerCreating", ""))},
			want:  "",
			events: map[string][]corev1.Event{
				"uid-demo-0": {
					event(1, "Warning", "FailedMount", "not attached yet"),
					event(2, "Normal", "Pulling", "pulling"),
				},
			},
		},
		"only the startup probe has failed so far": {
			bound:  true,
			pods:   []corev1.Pod{podWith("demo-0", waitingFor("ContainerCreating", ""))},
			want:   "",
			events: map[string][]corev1.Event{"uid-demo-0": {event(1, "Warning", "Unhealthy", "Startup probe failed")}},
		},
		"the grace period of the deletion has a minute left": {
			bound: true,
			pods:  []corev1.Pod{terminatingPod(-time.Minute, "example.org/hold")},
			want:  "",
		},
		"a finalizer blocks the deletion": {
			bound: true,
			pods:  []corev1.Pod{terminatingPod(time.Minute, "example.org/hold")},
			want:  "it is being deleted and waits for the removal of its finalizers: example.org/hold",
		},
		"the node does not confirm the deletion": {
			bound: true,
			pods:  []corev1.Pod{terminatingPod(time.Minute)},
			want: "it is being deleted, but node node-1 does not confirm that it has stopped; if that node is " +
				"permanently down, run: kubectl taint node node-1 " +
				"node.kubernetes.io/out-of-service=nodeshutdown:NoExecute",
		},
		"the volume cannot be mounted": {
			bound: true,
			pods:  []corev1.Pod{podWith("demo-0", waitingFor("ContainerCreating", ""))},
			want:  "MountVolume failed",
			events: map[string][]corev1.Event{
				"uid-demo-0": {
					event(1, "Normal", "Scheduled", "scheduled"),
					event(2, "Warning", "FailedMount", "MountVolume failed"),
				},
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			reader := &eventReader{byUID: c.events}
			s := observationOf(c.pods, c.bound)
			dryRun := dryRunServer(t, func(client.Object) error { return c.dryRun })
			Observer{Live: reader, DryRun: dryRun}.blockedPods(t.Context(), s)

			got := ""
			if b := s.Seen.Blocked; len(b) > 0 {
				got = b[0].Reason

				// The operator asks Kubernetes to retry the creation only if the Pod does not exist.
				wantDue := len(c.pods) == 0
				if _, due := model.CreationRetry(s.Seen, time.Now()); due != wantDue {
					t.Errorf("CreationRetry: due = %t, want %t", due, wantDue)
				}
			}

			if got != c.want {
				t.Errorf("reason = %q, want %q", got, c.want)
			}
			if reader.queries > 1 {
				t.Errorf("event queries = %d, want at most 1", reader.queries)
			}
		})
	}
}

// Kubernetes drops events once an object has many, so the StatefulSet's newest event about a Pod can be a warning whose
// cause is long gone. A rolling update, which makes the Pod disappear for a moment, must not bring that warning back.
func TestWarningFromBeforeTheOperationIsIgnored(t *testing.T) {
	warning := event(10, "Warning", "FailedCreate", "create Pod demo-0 in StatefulSet demo failed error: no claim")
	warnedAt := warning.LastTimestamp.Time

	for name, c := range map[string]struct {
		operationStart time.Time
		starting       []string
		wantBlocked    int
	}{
		"the operation has restarted the Pod after the warning": {
			operationStart: warnedAt.Add(time.Second),
			starting:       []string{"demo-0"},
		},
		"the warning belongs to the operation": {
			operationStart: warnedAt,
			starting:       []string{"demo-0"},
			wantBlocked:    1,
		},
		"the Pod was already missing before the operation": {
			operationStart: warnedAt.Add(time.Second),
			wantBlocked:    1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := observationOf(nil, true)
			s.Seen.Persisted.Operation = &api.Operation{
				StartTime:       metav1.NewTime(c.operationStart),
				StartingMembers: c.starting,
			}
			reader := &eventReader{byUID: map[string][]corev1.Event{"set": {warning}}}
			dryRun := dryRunServer(t, func(client.Object) error { return nil })

			Observer{Live: reader, DryRun: dryRun}.blockedPods(t.Context(), s)
			if len(s.Seen.Blocked) != c.wantBlocked {
				t.Errorf("Blocked = %+v, want %d Pods", s.Seen.Blocked, c.wantBlocked)
			}
		})
	}
}

func TestOnlyANewPodWithoutAFailingContainerIsSettingUp(t *testing.T) {
	const young, old = setupPatience / 2, setupPatience + time.Second
	creating := waitingFor("ContainerCreating", "")
	evicted := func(s *corev1.PodStatus) {
		s.Phase = corev1.PodFailed
		s.Reason = "Evicted"
	}

	for name, c := range map[string]struct {
		status func(*corev1.PodStatus)
		age    time.Duration
		want   bool
	}{
		"a new Pod waits for a mount":        {status: creating, age: young, want: true},
		"a new Pod waits for a node":         {status: unscheduled, age: young, want: true},
		"the mount still fails later":        {status: creating, age: old},
		"there is still no node later":       {status: unscheduled, age: old},
		"the image of a new Pod is missing":  {status: waitingFor("ErrImagePull", "not found"), age: young},
		"the kubelet has rejected a new Pod": {status: evicted, age: young},
	} {
		t.Run(name, func(t *testing.T) {
			p := podWith("demo-0", c.status)
			p.CreationTimestamp = metav1.NewTime(time.Now().Add(-c.age))
			reader := &eventReader{byUID: map[string][]corev1.Event{
				"uid-demo-0": {event(1, "Warning", "FailedMount", "failed to sync secret cache")},
			}}

			s := observationOf([]corev1.Pod{p}, true)
			Observer{Live: reader}.blockedPods(t.Context(), s)
			if len(s.Seen.Blocked) != 1 {
				t.Fatalf("Blocked = %+v, want one Pod", s.Seen.Blocked)
			}
			if got := s.Seen.Blocked[0].SettingUp; got != c.want {
				t.Errorf("SettingUp = %t, want %t", got, c.want)
			}
		})
	}
}

// Kubernetes records no warning if no scheduler or no provisioner feels responsible for a Pod.
func TestPodThatGetsNoNodeIsBlockedWithoutAWarning(t *testing.T) {
	for age, wantBlocked := range map[time.Duration]int{setupPatience / 2: 0, setupPatience + time.Second: 1} {
		p := podWith("demo-0", func(*corev1.PodStatus) {})
		p.CreationTimestamp = metav1.NewTime(time.Now().Add(-age))
		p.Spec.NodeName = ""

		s := observationOf([]corev1.Pod{p}, false)
		Observer{Live: &eventReader{}}.blockedPods(t.Context(), s)
		if len(s.Seen.Blocked) != wantBlocked {
			t.Errorf("after %s: Blocked = %+v, want %d Pods", age, s.Seen.Blocked, wantBlocked)
		}
	}
}

// observationOf returns the observation of a StatefulSet with one replica, the given Pods (none or one), and a claim.
func observationOf(pods []corev1.Pod, bound bool) *Observation {
	s := &Observation{Cluster: &api.RaftCluster{}, Want: model.Spec{Name: "demo", Replicas: 1}, pods: pods}
	s.set = &appsv1.StatefulSet{}
	s.Seen.StatefulSet = &model.StatefulSet{Replicas: 1, UID: "set"}
	s.Seen.Claims = []model.Claim{{Name: "data-demo-0", Pod: "demo-0", UID: "claim", Bound: bound}}
	for i := range pods {
		s.Seen.Pods = append(s.Seen.Pods, model.Pod{
			Name:              pods[i].Name,
			UID:               string(pods[i].UID),
			UnreachableReason: unreachableReason(&pods[i]),
		})
	}
	return s
}

// An operator without permission to read events still reports the reason from the Pod's status.
func TestBlockedWithoutEvents(t *testing.T) {
	s := observationOf([]corev1.Pod{podWith("demo-0", unscheduled)}, false)
	Observer{Live: &eventReader{err: errors.New("forbidden")}}.blockedPods(t.Context(), s)
	blocked := s.Seen.Blocked
	if len(blocked) != 1 {
		t.Fatalf("Blocked = %+v, want one Pod", blocked)
	}
	if want := "0/3 nodes"; !strings.Contains(blocked[0].Reason, want) {
		t.Errorf("reason = %q, want it to contain %q", blocked[0].Reason, want)
	}
}

// The reason for a crash loop is the container's exit code. The kubelet's message is not used, because it contains a
// back-off delay that keeps changing.
func TestCrashLoopReportsExitCode(t *testing.T) {
	p := podWith("demo-0", waitingFor("CrashLoopBackOff", "back-off 40s restarting failed container"))
	p.Status.ContainerStatuses[0].LastTerminationState.Terminated = &corev1.ContainerStateTerminated{
		ExitCode: 137,
		Reason:   "OOMKilled",
	}
	p.Status.ContainerStatuses[0].Name = "member"
	want := "CrashLoopBackOff: container member stopped with exit code 137 (OOMKilled), see: " +
		"kubectl logs --previous -n n demo-0 -c member"
	if got := unreachableReason(&p); got != want {
		t.Errorf("unreachableReason = %q, want %q", got, want)
	}

	// While an init container fails, the status of the member's container shows only that it is waiting.
	p.Status.InitContainerStatuses = p.Status.ContainerStatuses
	p.Status.ContainerStatuses = podWith("demo-0", waitingFor("PodInitializing", "")).Status.ContainerStatuses
	if got := unreachableReason(&p); got != want {
		t.Errorf("unreachableReason with a failing init container = %q, want %q", got, want)
	}
}
