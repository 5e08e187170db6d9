package observe

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1alpha1"
	"raftsman.dev/controllers/cluster/plan"
	"raftsman.dev/controllers/resource"
)

// maxJobProblem is the maximum length of a Job's error in a condition, in bytes.
const maxJobProblem = 2200

// Job reads a Job and its Pods from the API server; nil if it does not exist. Jobs are rare, so they are not cached. It
// returns the error of the API server if the Job or its Pods cannot be read.
func Job(ctx context.Context, live client.Reader, owner metav1.Object, name string) (*plan.Job, error) {
	j := &batchv1.Job{}
	if err := live.Get(ctx, client.ObjectKey{Namespace: owner.GetNamespace(), Name: name}, j); err != nil {
		return nil, client.IgnoreNotFound(err)
	}
	seen := &plan.Job{
		Name:        name,
		UID:         string(j.UID),
		Key:         j.Annotations[api.AnnotationChecksum],
		Terminating: j.DeletionTimestamp != nil,
	}
	if !metav1.IsControlledBy(j, owner) {
		seen.Foreign = true
		seen.Problem = fmt.Sprintf("Job %s exists but does not belong to %s: delete it", name, owner.GetName())
		return seen, nil
	}

	pods := &corev1.PodList{}
	err := live.List(ctx, pods, client.InNamespace(j.Namespace), client.MatchingLabels{
		batchv1.ControllerUidLabel: string(j.UID),
	})
	if err != nil {
		return nil, fmt.Errorf("list the Pods of Job %s: %w", name, err)
	}
	if len(pods.Items) == 0 {
		seen.Problem = lastWarning(ctx, live, j.Namespace, string(j.UID), "")
	}
	slices.SortFunc(pods.Items, func(a, b corev1.Pod) int {
		return a.CreationTimestamp.Compare(b.CreationTimestamp.Time)
	})
	for i := range pods.Items {
		readAttempt(ctx, live, &pods.Items[i], seen)
	}

	for _, c := range j.Status.Conditions {
		if c.Status != corev1.ConditionTrue {
			continue
		}
		if c.Type == batchv1.JobComplete {
			seen.Succeeded = true
		}
		if c.Type == batchv1.JobFailed && !seen.Succeeded {
			seen.Failed = true
			seen.Problem = cmp.Or(seen.Problem, c.Message)
		}
	}
	seen.Problem = Truncate(seen.Problem, maxJobProblem)
	return seen, nil
}

// readAttempt records the outcome of one Pod. The container's exit counts, because an injected sidecar may keep the Pod
// running.
func readAttempt(ctx context.Context, live client.Reader, p *corev1.Pod, seen *plan.Job) {
	state := containerState(p, resource.JobContainer)
	if state.Running != nil {
		return
	}
	end := state.Terminated
	if end == nil {
		warning := lastWarning(ctx, live, p.Namespace, string(p.UID), "")
		seen.Problem = cmp.Or(notRunningReason(p), warning, seen.Problem)
		return
	}
	if end.ExitCode == 0 {
		_ = json.Unmarshal([]byte(end.Message), &seen.Result) // without it, only the details are missing
		seen.Succeeded = true
		return
	}

	var result admin.JobResult
	if err := json.Unmarshal([]byte(end.Message), &result); err == nil && result.Error != "" {
		seen.Problem = result.Error
		return
	}
	exit := fmt.Sprintf("Pod %s stopped with exit code %d (%s)", p.Name, end.ExitCode, end.Reason)
	seen.Problem = cmp.Or(notRunningReason(p), quote(exit, strings.TrimSpace(end.Message)))
}

// containerState returns the state of a Pod's container; zero if the kubelet has not reported it.
func containerState(p *corev1.Pod, name string) corev1.ContainerState {
	for _, c := range p.Status.ContainerStatuses {
		if c.Name == name {
			return c.State
		}
	}
	return corev1.ContainerState{}
}
