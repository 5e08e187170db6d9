package observe

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

func TestCrashedAtIgnoresRebootsAndSidecars(t *testing.T) {
	at := time.Unix(1000, 0)
	for _, test := range []struct {
		container, reason string
		want              time.Time
	}{
		{api.MemberContainer, "OOMKilled", at},
		{api.MemberContainer, "Completed", at},        // a failed liveness probe can end in a clean exit
		{api.MemberContainer, "Unknown", time.Time{}}, // the node has rebooted
		{"sidecar", "Error", time.Time{}},
	} {
		ended := &corev1.ContainerStateTerminated{Reason: test.reason, FinishedAt: metav1.NewTime(at)}
		var pod corev1.Pod
		pod.Status.ContainerStatuses = []corev1.ContainerStatus{{
			Name:                 test.container,
			LastTerminationState: corev1.ContainerState{Terminated: ended},
		}}

		if got := crashedAt(&pod); !got.Equal(test.want) {
			t.Errorf("%s ended with %s: crashedAt = %v, want %v", test.container, test.reason, got, test.want)
		}
	}
}

// failingFor returns how long the member's container has failed to run. In every case, the Pod was created two hours
// ago. It has either been unready for an hour, or has never been scheduled. A node reboot is not a failure.
func TestOnlyAPodThatShowsAFailureIsFailing(t *testing.T) {
	now := time.Unix(100_000, 0)
	unready := corev1.PodCondition{
		Type:               corev1.PodReady,
		Status:             corev1.ConditionFalse,
		LastTransitionTime: metav1.NewTime(now.Add(-time.Hour)),
	}
	unschedulable := corev1.PodCondition{
		Type:   corev1.PodScheduled,
		Status: corev1.ConditionFalse,
		Reason: corev1.PodReasonUnschedulable,
	}

	for name, test := range map[string]struct {
		condition corev1.PodCondition
		state     corev1.ContainerState
		lastExit  *corev1.ContainerStateTerminated
		want      time.Duration
	}{
		"missing image": {
			condition: unready,
			state:     corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "ImagePullBackOff"}},
			want:      time.Hour,
		},
		"first crash after an hour without a quorum": {
			condition: unready,
			state:     corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff"}},
			lastExit:  &corev1.ContainerStateTerminated{FinishedAt: metav1.NewTime(now.Add(-time.Second))},
			want:      time.Second,
		},
		"no suitable node": {
			condition: unschedulable,
			want:      2 * time.Hour,
		},
		"node reboot": {
			condition: unready,
			state:     corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{Reason: "Unknown"}},
		},
	} {
		var pod corev1.Pod
		pod.CreationTimestamp = metav1.NewTime(now.Add(-2 * time.Hour))
		pod.Status.Conditions = []corev1.PodCondition{test.condition}
		pod.Status.ContainerStatuses = []corev1.ContainerStatus{{
			Name:                 api.MemberContainer,
			State:                test.state,
			LastTerminationState: corev1.ContainerState{Terminated: test.lastExit},
		}}

		if got := failingFor(&pod, now); got != test.want {
			t.Errorf("%s: failingFor = %v, want %v", name, got, test.want)
		}
	}
}

func TestSidecarIsFailingOnlyAfterACrashOrAnError(t *testing.T) {
	running := corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}
	noImage := corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "ImagePullBackOff"}}

	for name, test := range map[string]struct {
		container corev1.ContainerStatus
		want      bool
	}{
		"first start":           {corev1.ContainerStatus{Name: "proxy", State: running}, false},
		"between two crashes":   {corev1.ContainerStatus{Name: "proxy", State: running, RestartCount: 1}, true},
		"ready after one crash": {corev1.ContainerStatus{Name: "proxy", Ready: true, RestartCount: 1}, false},
		"missing image":         {corev1.ContainerStatus{Name: "proxy", State: noImage}, true},
		"the member's image":    {corev1.ContainerStatus{Name: api.MemberContainer, State: noImage}, false},
	} {
		var pod corev1.Pod
		pod.Status.ContainerStatuses = []corev1.ContainerStatus{test.container}

		if got := hasFailingSidecar(&pod); got != test.want {
			t.Errorf("%s: hasFailingSidecar = %t, want %t", name, got, test.want)
		}
	}
}

// Kubernetes may report a Pod as ready whenever its crashing sidecar runs for a moment. The operator counts the sidecar
// as failing until it has kept running. The exit reason Unknown means a node reboot, which is not a crash.
func TestSidecarIsFailingBetweenTwoCrashes(t *testing.T) {
	for name, test := range map[string]struct {
		exitReason string
		runningFor time.Duration
		wantSteady bool
	}{
		"just restarted":  {"Error", 0, false},
		"crashes slowly":  {"Error", 15 * time.Second, false},
		"running again":   {"Error", time.Hour, true},
		"node has booted": {"Unknown", 0, true},
	} {
		startedAt := metav1.NewTime(time.Now().Add(-test.runningFor))

		var pod corev1.Pod
		pod.Spec.Containers = []corev1.Container{{Name: api.MemberContainer}, {Name: "proxy"}}
		pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
		pod.Status.ContainerStatuses = []corev1.ContainerStatus{{
			Name:  "proxy",
			Ready: true,
			State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: startedAt}},
			LastTerminationState: corev1.ContainerState{
				Terminated: &corev1.ContainerStateTerminated{Reason: test.exitReason},
			},
		}}

		s := &Observation{Cluster: &api.RaftCluster{}}
		got := s.pod(t.Context(), &pod)
		if got.ReadyFor.Truncate(5*time.Second) != test.runningFor {
			t.Errorf("%s: ReadyFor = %v, want %v", name, got.ReadyFor, test.runningFor)
		}
		if got.SidecarFailing == test.wantSteady {
			t.Errorf("%s: SidecarFailing = %t, want %t", name, got.SidecarFailing, !test.wantSteady)
		}
	}
}

// The kubelet sets the Ready condition to False when it starts a Pod. If the condition is False with a later
// transition time, it must have been True in between.
func TestPodHasBeenReadyIfItsConditionChangedAfterItsStart(t *testing.T) {
	started := metav1.NewTime(time.Unix(1000, 0))

	for unreadyAfter, want := range map[time.Duration]bool{
		0:           false,
		time.Second: false, // the kubelet has set the two times just before and after a full second
		time.Minute: true,
	} {
		var pod corev1.Pod
		pod.Status.StartTime = &started
		pod.Status.Conditions = []corev1.PodCondition{{
			Type:               corev1.PodReady,
			Status:             corev1.ConditionFalse,
			LastTransitionTime: metav1.NewTime(started.Add(unreadyAfter)),
		}}

		if got := hasBeenReady(&pod); got != want {
			t.Errorf("unready %v after its start: hasBeenReady = %t, want %t", unreadyAfter, got, want)
		}
	}
}

// A refusal counts in every phase of a crash loop, but not once the member keeps running.
func TestDataRefusedFollowsTheLastRun(t *testing.T) {
	now := time.Unix(1000, 0)
	exit := func(message string) corev1.ContainerState {
		return corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: 1, Message: message}}
	}
	runningFor := func(d time.Duration) corev1.ContainerState {
		return corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: metav1.NewTime(now.Add(-d))}}
	}
	refused := exit(`{"dataRefused": "format 2"}`)

	for name, test := range map[string]struct {
		state, last corev1.ContainerState
		want        string
	}{
		"has just exited":              {state: refused, want: "format 2"},
		"has just been restarted":      {state: runningFor(time.Second), last: refused, want: "format 2"},
		"keeps running":                {state: runningFor(time.Minute), last: refused},
		"has since failed differently": {state: exit(""), last: refused},
		"has its log as the message":   {state: exit(`{"level": "INFO"}` + "\npanic")},
	} {
		var pod corev1.Pod
		pod.Status.ContainerStatuses = []corev1.ContainerStatus{{
			Name:                 api.MemberContainer,
			State:                test.state,
			LastTerminationState: test.last,
		}}
		if got := dataRefused(&pod, now); got != test.want {
			t.Errorf("a member that %s: dataRefused = %q, want %q", name, got, test.want)
		}
	}
}
