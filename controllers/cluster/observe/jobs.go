package observe

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/resource"
)

// maxJobProblem is the maximum length, in bytes, of a Job's error message in a condition.
const maxJobProblem = 2200

// maxStartDelay is how long a Job may have no running Pod before it counts as blocked even though Kubernetes reports no
// reason.
const maxStartDelay = 5 * time.Minute

// Job reads the named Job and its Pods from the API server, and summarizes them for the planner. It returns nil if the
// Job does not exist, and the API server's error if the Job or its Pods cannot be read. Jobs are rare, so they are not
// cached.
func Job(ctx context.Context, live client.Reader, owner metav1.Object, name string) (*model.Job, error) {
	j := &batchv1.Job{}
	if err := live.Get(ctx, client.ObjectKey{Namespace: owner.GetNamespace(), Name: name}, j); err != nil {
		return nil, client.IgnoreNotFound(err)
	}
	seen := &model.Job{
		Name:        name,
		UID:         string(j.UID),
		Key:         j.Annotations[api.AnnotationChecksum],
		PublicKey:   api.PublicKey(j.Annotations[api.AnnotationPublicKey]),
		Terminating: j.DeletionTimestamp != nil,
		Suspended:   j.Spec.Suspend != nil && *j.Spec.Suspend,
	}
	if !metav1.IsControlledBy(j, owner) {
		seen.Foreign = true
		seen.Problem = fmt.Sprintf("Job %s exists but does not belong to %s: waiting until its owner removes it; "+
			"to find the owner, run kubectl describe job -n %s %[1]s", name, owner.GetName(), owner.GetNamespace())
		return seen, nil
	}

	pods := &corev1.PodList{}
	err := live.List(ctx, pods, client.InNamespace(j.Namespace), client.MatchingLabels{
		batchv1.ControllerUidLabel: string(j.UID),
	})
	if err != nil {
		return nil, fmt.Errorf("list the Pods of Job %s: %w", name, err)
	}
	slices.SortFunc(pods.Items, func(a, b corev1.Pod) int {
		return a.CreationTimestamp.Compare(b.CreationTimestamp.Time)
	})
	// Read the attempts from oldest to newest, so that a later attempt overrides an earlier one.
	for i := range pods.Items {
		readAttempt(&pods.Items[i], seen)
	}
	readConditions(j, seen)
	if !seen.Succeeded && countNodePressureEvictions(pods.Items) > resource.JobRetries {
		seen.Failed = true
	}

	if !seen.Succeeded && !seen.Failed {
		seen.Blocked = blockedReason(ctx, live, j, pods.Items)
	}
	seen.Problem = Truncate(seen.Problem, maxJobProblem)
	return seen, nil
}

// countNodePressureEvictions returns how many of a Job's Pods the kubelet has evicted for lack of disk space or memory.
// A pod failure policy cannot tell these evictions from a drain, so Kubernetes retries them without limit. However, the
// Job may be their cause, and would then fill one node after the other.
func countNodePressureEvictions(pods []corev1.Pod) (count int) {
	for i := range pods {
		if status := &pods[i].Status; status.Phase == corev1.PodFailed && status.Reason == "Evicted" {
			count++
		}
	}
	return count
}

// readConditions records in seen whether the conditions of j report the Job as complete or failed.
func readConditions(j *batchv1.Job, seen *model.Job) {
	for _, c := range j.Status.Conditions {
		if c.Status != corev1.ConditionTrue {
			continue
		}
		if c.Type == batchv1.JobComplete {
			seen.Succeeded = true
		}
		if c.Type != batchv1.JobFailed || seen.Succeeded {
			continue
		}

		seen.Failed = true
		seen.Problem = cmp.Or(seen.Problem, c.Message)
		if c.Reason == batchv1.JobReasonDeadlineExceeded && j.Spec.ActiveDeadlineSeconds != nil {
			deadline := time.Duration(*j.Spec.ActiveDeadlineSeconds) * time.Second
			seen.Problem = fmt.Sprintf("not complete after %s (timeout): %s", deadline, seen.Problem)
		}
	}
}

// blockedReason explains why the unfinished Job j has no running Pod. It returns "" if a Pod is running or about to
// run. pods must be sorted from oldest to newest.
func blockedReason(ctx context.Context, live client.Reader, j *batchv1.Job, pods []corev1.Pod) string {
	uid, since := j.UID, j.CreationTimestamp // without a Pod, the Job's events explain why none is created
	if len(pods) > 0 {
		last := &pods[len(pods)-1]
		state := containerState(last, api.JobContainer)
		switch {
		case state.Running != nil:
			return ""
		case state.Terminated != nil || last.Status.Phase == corev1.PodFailed: // the next attempt is due soon
			return lastWarning(listEvents(ctx, live, j.Namespace, string(j.UID)))
		case notRunningReason(last) != "":
			return notRunningReason(last)
		}
		uid, since = last.UID, last.CreationTimestamp
	}

	warning := lastWarning(listEvents(ctx, live, j.Namespace, string(uid)))
	if warning == "" && time.Since(since.Time) > maxStartDelay {
		return fmt.Sprintf("no Pod has started within %s", maxStartDelay)
	}
	return warning
}

// readAttempt records in seen the outcome of Pod p, which is one attempt of the Job, if the attempt has ended. It uses
// the exit of the Job's container instead of the Pod's phase, because an injected sidecar may keep the Pod running.
func readAttempt(p *corev1.Pod, seen *model.Job) {
	state := containerState(p, api.JobContainer)
	seen.Running = state.Running != nil
	seen.Pod = p.Name

	end := state.Terminated
	if end == nil {
		if p.Status.Phase == corev1.PodFailed {
			seen.Problem = cmp.Or(notRunningReason(p), seen.Problem)
		}
		return
	}

	// The container writes its result as JSON to its termination message. If it crashed, the message is plain text, and
	// result stays empty.
	var result admin.JobResult
	err := json.Unmarshal([]byte(end.Message), &result)

	// A backup that reports a problem with pruning or with the archive is complete, although its exit code is 2. That
	// code alone proves nothing, because a panic has it too. If Kubernetes retries the Job, the request ID prevents a
	// second backup.
	if end.ExitCode == 0 || result.PruningFailed || result.ArchiveProblem != "" {
		seen.Result = result
		seen.Succeeded, seen.Failed = true, false
		return
	}

	// A permanent error means that the requested state cannot be restored, so the Job counts as failed without further
	// attempts.
	seen.Unreachable = result.Unreachable
	seen.InUse = result.InUse
	seen.Failed = result.Permanent
	seen.NoSuchState = result.Permanent
	seen.FullVolumeBytes = result.FullVolumeBytes
	if err == nil && result.Error != "" {
		seen.Problem = result.Error
		return
	}
	exit := fmt.Sprintf("Pod %s stopped with exit code %d (%s)", p.Name, end.ExitCode, end.Reason)
	seen.Problem = cmp.Or(notRunningReason(p), quote(exit, strings.TrimSpace(end.Message)))
}

// containerState returns the state of the named container in p, or the zero value if the kubelet has not reported it.
func containerState(p *corev1.Pod, name string) corev1.ContainerState {
	for _, c := range p.Status.ContainerStatuses {
		if c.Name == name {
			return c.State
		}
	}
	return corev1.ContainerState{}
}
