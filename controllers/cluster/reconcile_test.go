package cluster

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/tools/events"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/act"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/cluster/observe"
	"raftsman.dev/controllers/cluster/secrets"
)

// The delay before the same write is repeated doubles with each attempt, up to a minute. It applies neither to other
// writes nor after a spec change.
func TestWritesBackOffUntilTheSpecChanges(t *testing.T) {
	var b writeBackoff
	c, now := &api.RaftCluster{}, time.Now()
	step := model.Step{Action: model.SetMinAvailable{MinAvailable: 2}}
	waits := func(step model.Step, at time.Time) bool {
		_, mustWait := b.deferred(c, step, at)
		return mustWait
	}

	for _, seconds := range []time.Duration{1, 2, 4, 8, 16, 32, 60, 60} {
		b.add(c, step, nil, now)
		now = now.Add(seconds * time.Second)
		if !waits(step, now.Add(-time.Millisecond)) {
			t.Fatalf("the write may be repeated too early, want a delay of %d s", seconds)
		}
		if waits(step, now) {
			t.Fatalf("the write is delayed for too long, want a delay of %d s", seconds)
		}
	}

	b.add(c, step, nil, now)
	if waits(model.Step{Action: model.SetMinAvailable{MinAvailable: 3}}, now) {
		t.Error("a different write is delayed too, want no delay")
	}
	c.Generation++
	if waits(step, now) {
		t.Error("the write is still delayed after a spec change, want no delay")
	}
}

// The status quotes only lasting rejections by the API server. Other errors of a step are returned, so that the step is
// retried.
func TestOnlyLastingRejectionsReachTheStatus(t *testing.T) {
	pods := corev1.Resource("pods")
	cause := errors.New("the reason")
	temporary := fmt.Errorf("%w: %w", act.ErrTemporary, apierrors.NewTooManyRequests(cause.Error(), 0))
	for _, c := range []struct {
		name       string
		err        error
		stalledFor time.Duration
		quoted     bool
	}{
		{"forbidden", apierrors.NewForbidden(pods, "demo-0", cause), 0, true},
		{"temporary", temporary, 0, false},
		{"temporary for too long", temporary, rejectionTolerance, true},
		{"conflict", apierrors.NewConflict(pods, "demo-0", cause), time.Hour, false},
		{"API server unavailable", apierrors.NewServiceUnavailable(cause.Error()), time.Hour, false},
		{"not from the API server", cause, time.Hour, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			observed := &observe.Observation{Cluster: &api.RaftCluster{}}
			lastProgressTime := metav1.NewTime(time.Now().Add(-c.stalledFor))
			observed.Seen.Persisted.Operation = &api.Operation{LastProgressTime: lastProgressTime}

			deletion := model.Step{Action: model.DeletePod{}}
			step, err := (&Reconciler{}).handleResult(t.Context(), observed, deletion, c.err)
			quoted := step.Reason == api.ReasonRequestRefused && strings.Contains(step.Message, cause.Error())
			if quoted != c.quoted {
				t.Errorf("step has reason %q and message %q, want it to quote the rejection = %t",
					step.Reason, step.Message, c.quoted)
			}
			if wantErr := !c.quoted; (err != nil) != wantErr {
				t.Errorf("error = %v, want an error = %t", err, wantErr)
			}
		})
	}
}

// A PatchStatus step also writes all other pending changes to the status. Each of these changes gets its event exactly
// once.
func TestPatchStatusRecordsEventsOnce(t *testing.T) {
	scheme := runtime.NewScheme()
	if err := api.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}

	c := &api.RaftCluster{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "demo"}}
	objects := fake.NewClientBuilder().WithScheme(scheme).WithObjects(c).WithStatusSubresource(c).Build()
	recorder := events.NewFakeRecorder(10)
	r := &Reconciler{
		Actor:  act.Actor{Objects: objects, Live: objects},
		Events: recorder,
		Steps:  func(model.Step) {},
	}

	observed := &observe.Observation{Cluster: c, Secrets: &secrets.Set{}}
	observed.Seen.TLS.Status.Problem = "a certificate has expired"
	for range 2 {
		if _, err := r.takeStep(t.Context(), observed, model.Step{Action: model.PatchStatus{}}); err != nil {
			t.Fatal(err)
		}
	}

	if n := len(recorder.Events); n != 1 {
		t.Fatalf("got %d events, want 1", n)
	}
	if got := <-recorder.Events; !strings.Contains(got, api.EventCertificateProblem) {
		t.Errorf("event = %q, want the reason %s", got, api.EventCertificateProblem)
	}
}
