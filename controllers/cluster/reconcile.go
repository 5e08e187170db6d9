package cluster

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/go-logr/logr"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/tools/events"
	ctrl "sigs.k8s.io/controller-runtime"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/act"
	"raftsman.dev/controllers/cluster/observe"
	"raftsman.dev/controllers/cluster/plan"
)

// operationInterval is the delay until the next reconcile while an operation is in progress. retryInterval is the delay
// after a step of the operator: by then the cache usually shows the change.
const (
	operationInterval = time.Second
	retryInterval     = 200 * time.Millisecond
)

// Reconciler reconciles RaftClusters, one step at a time.
type Reconciler struct {
	Observer observe.Observer
	Actor    act.Actor
	Events   events.EventRecorder
	Rollouts *RolloutQueue
	// Steps is called with every planned step.
	Steps func(plan.Step)
	// Poll is the interval between status requests to the members while no operation is in progress.
	Poll time.Duration

	backoff writeBackoff
	// unmanagedSince has, by UID, the time at which this process first saw a cluster without an operator.
	unmanagedSince sync.Map
}

// Reconcile observes the RaftCluster, updates its Secrets and takes one step. The Secrets do not depend on the step,
// and the step is taken even if they cannot be updated. It returns the errors of the observation, the step and the
// write of the status, except those that an early retry resolves.
//
// A step makes the observation outdated, so a second step needs a new reconcile. The operator therefore keeps no list
// of remaining steps, and continues after a crash as it does after any step.
func (r *Reconciler) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	c := &api.RaftCluster{}
	if err := r.Observer.Objects.Get(ctx, request.NamespacedName, c); err == nil && !r.manages(c) {
		return r.tryAdoption(ctx, c)
	}

	observed, err := r.Observer.Observe(ctx, request.NamespacedName)
	if apierrors.IsNotFound(err) {
		r.Observer.Reports.Forget(request.NamespacedName)
		r.Observer.Absences.Forget(request.NamespacedName)
		return ctrl.Result{}, r.Observer.Secrets.Release(ctx, request.NamespacedName)
	}
	if err != nil {
		return ctrl.Result{}, err
	}
	if !r.manages(observed.Cluster) { // it has changed between the two reads
		return ctrl.Result{RequeueAfter: retryInterval}, nil
	}

	if observed.Seen.DependsOnOthers(observed.Want) {
		observed.Seen.Blocking = r.Rollouts.blocking(ctx)
	}

	// Certificates are not a step of the plan. The plan may wait for a quorum for days, and expired certificates would
	// then keep that quorum from returning.
	nextSync := r.syncSecrets(ctx, observed)
	result, err := r.takeStep(ctx, observed, r.next(ctx, observed))
	result.RequeueAfter = min(result.RequeueAfter, nextSync)
	return result, err
}

// takeStep performs a step and reports the result. It announces an operation in status before the first step.
// Otherwise it writes status once, at the end, and only if it has changed.
func (r *Reconciler) takeStep(ctx context.Context, observed *observe.Observation, step plan.Step) (ctrl.Result, error) {
	r.Steps(step)
	ctx = logr.NewContext(ctx, withStep(logr.FromContextOrDiscard(ctx), step))

	before := observed.Cluster.Status.DeepCopy()

	// The status comes first. If the operator evicted a Pod and crashed before the write, the RaftCluster would still
	// say Ready in the middle of a rolling update.
	if err := r.announce(ctx, observed, step); err != nil {
		return r.retry(ctx, err)
	}
	err := r.perform(ctx, observed, step)

	// A PatchStatus writes the status itself, and the observation is outdated afterwards.
	if !writesStatus(step) {
		step, err = r.handleResult(ctx, observed, step, err)
		err = errors.Join(err, r.report(ctx, observed, step))
	} else if err == nil {
		r.recordStatusChanges(observed.Cluster, before, step)
	}
	if err != nil {
		return r.retry(ctx, err)
	}
	return ctrl.Result{RequeueAfter: r.nextReconcile(step)}, nil
}

func writesStatus(step plan.Step) bool {
	_, is := step.Action.(plan.PatchStatus)
	return is
}

// perform performs a step with the cluster's credentials, and records its success.
func (r *Reconciler) perform(ctx context.Context, observed *observe.Observation, step plan.Step) error {
	actor := r.Actor
	actor.HTTP = observed.Secrets.HTTP

	var err error
	if patch, _ := step.Action.(plan.PatchStatus); patch.UnlessBlocked {
		err = r.Rollouts.unlessBlocked(ctx, func() error { return actor.Perform(ctx, observed.Cluster, step) })
	} else {
		err = actor.Perform(ctx, observed.Cluster, step)
	}
	if err != nil {
		return err
	}

	if step.Waiting() {
		r.retryCreation(ctx, observed)
	}
	r.recordStep(ctx, observed.Cluster, step)
	r.recordRevertedEdits(observed, step)
	return nil
}

// handleResult returns the step that the status shows after an attempt. It returns the attempt's error only if neither
// the backoff of writes nor the status takes care of it.
func (r *Reconciler) handleResult(
	ctx context.Context, observed *observe.Observation, step plan.Step, err error,
) (plan.Step, error) {
	log := logr.FromContextOrDiscard(ctx)

	// A write is delayed after a success, too: another controller may revert it again and again.
	backsOff := step.RetryKey() != "" && !errors.Is(err, act.ErrChanged)
	if backsOff {
		r.backoff.add(observed.Cluster, step, err, time.Now())
	}
	if err == nil {
		return step, nil
	}

	if backsOff {
		log.Error(err, "cannot perform a step, retrying later")
		return r.next(ctx, observed), nil // the status shows the next step, which the next reconcile performs
	}
	if rejected, ok := r.withRejection(ctx, observed, step, err); ok {
		log.Error(err, "the API server rejected a step, retrying later")
		return rejected, nil
	}
	return step, err
}

// retryCreation makes Kubernetes retry the creation of a Pod that it has refused, if that is due.
func (r *Reconciler) retryCreation(ctx context.Context, s *observe.Observation) {
	at, due := plan.CreationRetry(s.Seen, time.Now())
	if !due {
		return
	}
	if err := r.Actor.RetryCreation(ctx, s.Cluster, at); err != nil {
		logr.FromContextOrDiscard(ctx).Error(err,
			"cannot trigger the creation of a Pod; the StatefulSet controller retries by itself")
	}
}

// next plans the next step. It skips deferred steps, and those that destroy what Kubernetes would not create again.
//
// One plan is enough unless something is refused. A dry run needs the planned step, and the planner does no I/O, so a
// refusal enters the observation and the next plan takes it into account.
func (r *Reconciler) next(ctx context.Context, s *observe.Observation) plan.Step {
	const maxPlans = 32 // more than the number of steps that can be skipped at the same time
	now := time.Now()
	for range maxPlans {
		step := plan.Next(s.Want, s.Seen, now)
		if !r.Observer.TryRecreation(ctx, s, step) {
			continue
		}

		deferred, mustWait := r.backoff.deferred(s.Cluster, step, now)
		if !mustWait {
			return step
		}
		if !step.Housekeeping() {
			return deferred.AwaitRetry()
		}

		// The first matching rule wins, so a rejected write would hide all later rules, even the replacement of a lost
		// member. The next plan treats the write as done.
		s.Seen = s.Seen.AssumeDone(deferred)
	}

	return plan.Step{
		Action:  plan.Wait{},
		Reason:  api.ReasonApplyingObjects,
		Message: "waiting to retry rejected writes",
	}
}

// nextReconcile returns the delay until the next reconcile. Any change of a watched object triggers one earlier,
// including changes of a Pod that Kubernetes did not run.
func (r *Reconciler) nextReconcile(step plan.Step) time.Duration {
	switch {
	case step.Done(), step.Reason == api.ReasonPodBlocked, step.Reason == api.ReasonRequestRefused:
		return r.Poll
	case step.Waiting():
		return operationInterval
	}
	return retryInterval
}

// retry schedules the next reconcile soon after a temporary error, and with the queue's exponential backoff after any
// other.
func (r *Reconciler) retry(ctx context.Context, err error) (ctrl.Result, error) {
	if isOutdated(err) || errors.Is(err, act.ErrTemporary) {
		logr.FromContextOrDiscard(ctx).V(1).Info("reconciling again", "cause", err.Error())
		return ctrl.Result{RequeueAfter: retryInterval}, nil
	}
	return ctrl.Result{}, err
}

// isOutdated reports whether an error means that an object has changed since it was observed.
func isOutdated(err error) bool {
	return errors.Is(err, act.ErrChanged) || apierrors.IsConflict(err) || apierrors.IsNotFound(err)
}
