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

// Job reads a Job and its Pods from the API server; nil if it does not exist. Jobs are rare, so they are not cached.
func Job(ctx context.Context, live client.Reader, owner metav1.Object, name string) (*plan.Job, error) {
	j := &batchv1.Job{}
	if err := live.Get(ctx, client.ObjectKey{Namespace: owner.GetNamespace(), Name: name}, j); err != nil {
		return nil, client.IgnoreNotFound(err)
	}
	seen := &plan.Job{Name: name, UID: string(j.UID), Key: j.Annotations[api.AnnotationChecksum], Terminating: j.DeletionTimestamp != nil}
	if !metav1.IsControlledBy(j, owner) {
		seen.Foreign, seen.Problem = true, fmt.Sprintf("Job %s exists but does not belong to %s: delete it", name, owner.GetName())
		return seen, nil
	}
	pods := &corev1.PodList{}
	if err := live.List(ctx, pods, client.InNamespace(j.Namespace), client.MatchingLabels{batchv1.ControllerUidLabel: string(j.UID)}); err != nil {
		return nil, fmt.Errorf("list the Pods of Job %s: %w", name, err)
	}
	if len(pods.Items) == 0 {
		seen.Problem = lastWarning(ctx, live, j.Namespace, string(j.UID), "")
	}
	slices.SortFunc(pods.Items, func(a, b corev1.Pod) int { return a.CreationTimestamp.Compare(b.CreationTimestamp.Time) })
	for i := range pods.Items {
		readAttempt(ctx, live, &pods.Items[i], seen)
	}
	for _, c := range j.Status.Conditions {
		seen.Succeeded = seen.Succeeded || c.Type == batchv1.JobComplete && c.Status == corev1.ConditionTrue
		if c.Type == batchv1.JobFailed && c.Status == corev1.ConditionTrue && !seen.Succeeded {
			seen.Failed, seen.Problem = true, cmp.Or(seen.Problem, c.Message)
		}
	}
	seen.Problem = Truncate(seen.Problem, maxJobProblem)
	return seen, nil
}

// readAttempt records the outcome of one Pod. The container's exit counts, because an injected sidecar may keep the Pod running.
func readAttempt(ctx context.Context, live client.Reader, p *corev1.Pod, seen *plan.Job) {
	var state corev1.ContainerState
	if i := slices.IndexFunc(p.Status.ContainerStatuses, func(c corev1.ContainerStatus) bool { return c.Name == resource.JobContainer }); i >= 0 {
		state = p.Status.ContainerStatuses[i].State
	}
	var result admin.JobResult
	switch end := state.Terminated; {
	case state.Running != nil:
	case end == nil:
		seen.Problem = cmp.Or(notRunningReason(p), lastWarning(ctx, live, p.Namespace, string(p.UID), ""), seen.Problem)
	case end.ExitCode == 0:
		_ = json.Unmarshal([]byte(end.Message), &seen.Result) // without it, only the details are missing
		seen.Succeeded = true
	case json.Unmarshal([]byte(end.Message), &result) == nil && result.Error != "":
		seen.Problem = result.Error
	default:
		seen.Problem = cmp.Or(notRunningReason(p), quote(fmt.Sprintf("Pod %s stopped with exit code %d (%s)", p.Name, end.ExitCode, end.Reason), strings.TrimSpace(end.Message)))
	}
}
