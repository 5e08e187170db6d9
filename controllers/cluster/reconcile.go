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
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/cluster/observe"
	"raftsman.dev/controllers/cluster/plan"
)

// operationInterval is the delay until the next reconcile while the operator is waiting for something. retryInterval is
// the delay after the operator has performed a step, by which time the cache usually shows the change.
const (
	operationInterval = time.Second
	retryInterval     = 200 * time.Millisecond
)

// Reconciler reconciles RaftClusters, one step at a time. In each reconcile, Observer collects the cluster's state, the
// planner (plan.Next) chooses a step from it, and Actor performs that step. An observation has two parts: Want is
// derived from the spec, and Seen is the actual state.
//
// A step is a single action, with a reason and a message for the status. For example, a rolling update repeats "evict
// one Pod" and "wait for its member" over many reconciles. The result of a step determines what happens next:
//
//	result of the step                      the status shows    next reconcile
//	success                                 the step            see nextReconcile
//	a write with a RetryKey has failed      the following step  see nextReconcile; the write waits in r.backoff
//	the API server rejected another step    the rejection       see nextReconcile
//	outdated observation, temporary error   the step            after retryInterval
//	any other error                         the step            the work queue's exponential backoff
//
// Only steps that write Kubernetes objects or users have a RetryKey. The key identifies the write across reconciles.
type Reconciler struct {
	Observer observe.Observer
	Actor    act.Actor
	Events   events.EventRecorder
	// Rollouts lets only one cluster at a time roll out the operator's default image.
	Rollouts *RolloutQueue
	// Progress adds the progress of a running restore or recovery to the observation.
	Progress *observe.JobProgress
	// Steps is called with every planned step.
	Steps func(model.Step)
	// Poll is the interval between status requests to the members while no operation is in progress.
	Poll time.Duration

	// backoff delays the repetition of steps that have a RetryKey.
	backoff writeBackoff
	// deletions holds the RaftClusters whose deletion must be recorded in their backup location.
	deletions deletions
	// unmanagedSince holds, by UID, when this process first saw a cluster that no operator has adopted.
	unmanagedSince sync.Map
}

// Reconcile observes the RaftCluster, updates its Secrets and performs one step. The step is performed even if the
// Secrets cannot be updated. Reconcile returns errors from the observation, the step and the status write, except for
// errors that a quick retry resolves.
//
// A step makes the observation outdated, so each further step needs a new reconcile. The operator therefore keeps no
// list of remaining steps, and continues after a crash in the same way as after any step.
func (r *Reconciler) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	c := &api.RaftCluster{}
	// Several operators may run in one Kubernetes cluster. Each manages only the RaftClusters that it has adopted, by
	// recording its namespace in their status. Check that before Observe contacts any member. An error is ignored here,
	// because Observe reads the RaftCluster again and handles it.
	if err := r.Observer.Objects.Get(ctx, request.NamespacedName, c); err == nil && !r.manages(c) {
		return r.tryAdoption(ctx, c)
	}

	observed, err := r.Observer.Observe(ctx, request.NamespacedName)
	if apierrors.IsNotFound(err) {
		// The RaftCluster was deleted. Drop what this process remembers about it, and delete its CA Secret.
		r.Observer.Reports.Forget(request.NamespacedName)
		r.Observer.Absences.Forget(request.NamespacedName)
		r.Progress.Forget(request.NamespacedName)
		var result ctrl.Result
		if r.recordDeletions(ctx, request.NamespacedName, nil) {
			result.RequeueAfter = operationInterval
		}
		if err := r.Observer.Secrets.Release(ctx, request.NamespacedName); err != nil {
			return ctrl.Result{}, err
		}
		return result, nil
	}
	if err != nil {
		return ctrl.Result{}, err
	}
	if !r.manages(observed.Cluster) { // the RaftCluster changed between the two reads
		return ctrl.Result{RequeueAfter: retryInterval}, nil
	}

	// Clusters take turns to roll out the operator's default image. A cluster that waits for its turn, or for the
	// finalization of that upgrade, needs to know which other cluster blocks it.
	if observed.Seen.DependsOnOthers(observed.Want) {
		observed.Seen.Blocking = r.Rollouts.blocking(ctx)
	}

	r.Progress.Fill(ctx, request.NamespacedName, observed.Seen.Job)

	// Certificate renewal is not one of the planner's steps. The planner may wait for a quorum for days, and expired
	// certificates would then keep that quorum from returning. nextSync is the longest delay until the Secrets need
	// attention again.
	nextSync := r.syncSecrets(ctx, observed)
	r.recordOwner(ctx, observed)
	step := r.next(ctx, observed)
	result, err := r.takeStep(ctx, observed, step)

	awaitsDeletion := r.recordDeletions(ctx, request.NamespacedName, observed)
	if awaitsDeletion {
		nextSync = min(nextSync, operationInterval)
	}
	result.RequeueAfter = min(result.RequeueAfter, nextSync)
	return result, err
}

// takeStep performs step, and writes the status up to twice. If the step changes something, announce writes the status
// beforehand. Afterwards, report writes the result, if that changes the status.
func (r *Reconciler) takeStep(
	ctx context.Context, observed *observe.Observation, step model.Step,
) (ctrl.Result, error) {
	r.Steps(step)
	ctx = logr.NewContext(ctx, withStep(logr.FromContextOrDiscard(ctx), step))

	before := observed.Cluster.Status.DeepCopy()

	// Write the status first. If the operator evicted a Pod and crashed before the write, the RaftCluster would still
	// be Ready in the middle of a rolling update.
	if err := r.announce(ctx, observed, step); err != nil {
		return r.retry(ctx, err)
	}
	stepErr := r.perform(ctx, observed, step)

	// A PatchStatus step is itself a status write. It makes the observation outdated, so no second write follows.
	if writesStatus(step) {
		if stepErr != nil {
			return r.retry(ctx, stepErr)
		}
		r.recordStatusChanges(ctx, observed.Cluster, before, step)
		return ctrl.Result{RequeueAfter: r.nextReconcile(step)}, nil
	}

	shown, unhandledErr := r.handleResult(ctx, observed, step, stepErr)
	reportErr := r.report(ctx, observed, shown)
	if err := errors.Join(unhandledErr, reportErr); err != nil {
		return r.retry(ctx, err)
	}
	return ctrl.Result{RequeueAfter: r.nextReconcile(shown)}, nil
}

func writesStatus(step model.Step) bool {
	_, ok := step.Action.(model.PatchStatus)
	return ok
}

// perform performs step with the cluster's credentials. If it succeeds, perform logs it and records its events.
func (r *Reconciler) perform(ctx context.Context, observed *observe.Observation, step model.Step) error {
	actor := r.Actor
	actor.HTTP = observed.Secrets.HTTP

	// Two clusters could both observe that nothing blocks them, and both start a rollout. A status write that starts a
	// rollout or finalizes an upgrade therefore runs inside unlessBlocked, which checks again. For any other action,
	// patch is the zero value.
	var err error
	if patch, _ := step.Action.(model.PatchStatus); patch.UnlessBlocked {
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

// handleResult implements the table at Reconciler. err is the result of performing step. handleResult returns the step
// that the status should show. It returns nil instead of err if the backoff or the status takes care of the error.
func (r *Reconciler) handleResult(
	ctx context.Context, observed *observe.Observation, step model.Step, err error,
) (model.Step, error) {
	log := logr.FromContextOrDiscard(ctx)

	// Steps that write objects or users have a RetryKey, and are repeated only after a delay. That includes successful
	// steps, because another controller may keep reverting the write. ErrChanged only means that the observation was
	// outdated, and needs no delay.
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

// retryCreation makes Kubernetes retry creating a Pod that it has rejected, if a retry is due. The StatefulSet
// controller also retries by itself, so a failure is only logged.
func (r *Reconciler) retryCreation(ctx context.Context, s *observe.Observation) {
	at, due := model.CreationRetry(s.Seen, time.Now())
	if !due {
		return
	}
	if err := r.Actor.RetryCreation(ctx, s.Cluster, at); err != nil {
		logr.FromContextOrDiscard(ctx).Error(err,
			"cannot trigger the creation of a Pod; the StatefulSet controller retries by itself")
	}
}

// next plans the next step, and may modify s.Seen. The planner performs no I/O, so it can choose a step that must not
// run now. In two cases, next adds the missing fact to s.Seen and plans again:
//
//   - The step deletes an object, and a dry run shows that Kubernetes would refuse to create it again. TryRecreation
//     then records the refusal and returns false.
//   - The step is still in its backoff delay, and is a housekeeping write, which disrupts no member. For example, a
//     webhook keeps rejecting the update of a Service, while a lost member needs to be replaced.
func (r *Reconciler) next(ctx context.Context, s *observe.Observation) model.Step {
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
			// Scaling the StatefulSet is the only such step. The planner must never assume that it has succeeded.
			return deferred.AwaitRetry()
		}

		// The first rule that applies wins, so a rejected write would starve all later rules, even the replacement of a
		// lost member. Plan again as if the write had succeeded.
		s.Seen = s.Seen.AssumeDone(deferred)
	}

	return model.Step{
		Action:  model.Wait{},
		Reason:  api.ReasonApplyingObjects,
		Message: "waiting to retry rejected writes",
	}
}

// nextReconcile returns the delay until the next reconcile. Any change to a watched object triggers a reconcile
// earlier, so a blocked Pod needs no fast polling.
func (r *Reconciler) nextReconcile(step model.Step) time.Duration {
	switch {
	case step.Done(), api.ClassOf(step.Reason) == api.ClassBlocked:
		return r.Poll
	case step.Waiting():
		return operationInterval
	}
	return retryInterval
}

// retry converts err into the result of Reconcile. After a temporary error it schedules the next reconcile soon. After
// any other error it leaves that to the work queue's exponential backoff.
func (r *Reconciler) retry(ctx context.Context, err error) (ctrl.Result, error) {
	if isOutdated(err) || errors.Is(err, act.ErrTemporary) {
		logr.FromContextOrDiscard(ctx).V(1).Info("reconciling again", "cause", err.Error())
		return ctrl.Result{RequeueAfter: retryInterval}, nil
	}
	return ctrl.Result{}, err
}

// isOutdated reports whether err means that an object has changed since it was observed.
func isOutdated(err error) bool {
	return errors.Is(err, act.ErrChanged) || apierrors.IsConflict(err) || apierrors.IsNotFound(err)
}
