//go:build integration

package integration

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/resource"
)

// The Pods of backup, restore and recovery Jobs run no program in these tests. They stay Pending, which counts as
// running, until the test ends them with a result of its choice (see endJob).

// argument returns the value of a flag in the Pod's main container, or "" if the flag is absent.
func argument(p *corev1.Pod, flag string) string {
	for _, arg := range memberContainer(p).Args {
		if value, ok := strings.CutPrefix(arg, flag+"="); ok {
			return value
		}
	}
	return ""
}

// checkArguments checks that the Pod's main container has all the arguments in want.
func checkArguments(t *testing.T, p *corev1.Pod, want ...string) {
	t.Helper()
	for _, arg := range want {
		if got := memberContainer(p).Args; !slices.Contains(got, arg) {
			t.Errorf("arguments of Pod %s = %q, want %s among them", p.Name, got, arg)
		}
	}
}

// mountedMember returns the name of the member whose volume a Job's Pod mounts, or "" if there is none.
func mountedMember(p *corev1.Pod) string {
	for _, v := range p.Spec.Volumes {
		if claim := v.PersistentVolumeClaim; claim != nil && p.Labels[api.LabelJobOf] != "" {
			if name, ok := strings.CutPrefix(claim.ClaimName, resource.ClaimName("")); ok {
				return name
			}
		}
	}
	return ""
}

// checkJobsExcludeMembers records a violation if any member has a Pod while a Job's Pod mounts a member's volume.
func (w *simulation) checkJobsExcludeMembers(pods []corev1.Pod) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range pods {
		job := &pods[i]
		if mountedMember(job) == "" {
			continue
		}
		for j := range pods {
			if p := &pods[j]; p.Namespace == job.Namespace && p.Labels[api.LabelCluster] == job.Labels[api.LabelJobOf] {
				problem := fmt.Sprintf("the Pods %s and %s exist together in %s", job.Name, p.Name, p.Namespace)
				if !slices.Contains(w.violations, problem) {
					w.violations = append(w.violations, problem)
				}
			}
		}
	}
}

// jobPod returns the running Pod of the Job, or nil if there is none.
func (c *cluster) jobPod(t *testing.T, job string) *corev1.Pod {
	t.Helper()
	pods := &corev1.PodList{}
	err := c.suite.api.List(t.Context(), pods, client.InNamespace(c.namespace),
		client.MatchingLabels{batchv1.JobNameLabel: job})
	if err != nil {
		t.Fatal(err)
	}

	for _, p := range pods.Items {
		if p.Spec.NodeName != "" && p.DeletionTimestamp == nil && p.Status.Phase == corev1.PodPending {
			return &p
		}
	}

	return nil
}

// waitJob waits until a Job has a running Pod, and returns it.
func (c *cluster) waitJob(t *testing.T, job string) (p *corev1.Pod) {
	t.Helper()
	c.waitFor(t, "Job "+job+" runs", func(*api.RaftCluster) bool {
		p = c.jobPod(t, job)
		return p != nil
	})
	return p
}

// endJob ends a Job's Pod with the result. If the result has an error, the Job fails without retries, which would take
// 70 s. Otherwise, a Job that mounts a member's volume first creates its cluster there.
func (c *cluster) endJob(t *testing.T, p *corev1.Pod, result admin.JobResult) {
	t.Helper()
	message, err := json.Marshal(result)
	if err != nil {
		t.Fatal(err)
	}

	phase, end := corev1.PodSucceeded, &corev1.ContainerStateTerminated{Message: string(message)}
	if result.Error != "" {
		phase, end.ExitCode = corev1.PodFailed, 1
		job := &batchv1.Job{ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: p.Labels[batchv1.JobNameLabel]}}
		err := c.suite.api.Patch(t.Context(), job,
			client.RawPatch(types.MergePatchType, []byte(`{"spec":{"backoffLimit":0}}`)))
		if err != nil {
			t.Fatal(err)
		}
	} else if result.PruningFailed {
		phase, end.ExitCode = corev1.PodFailed, 2
	} else if name := mountedMember(p); name != "" {
		c.createCluster(t, p, name)
	}

	ended := p.DeepCopy()
	ended.Status = kubeletStatus(p, phase, "", corev1.ContainerState{Terminated: end}, false, metav1.Now())
	if err := c.suite.api.Status().Patch(t.Context(), ended, client.MergeFrom(p)); err != nil {
		t.Fatal(err)
	}
}

// createCluster changes the simulated disk of the named member as `raftsman restore` or `raftsman new-cluster` would.
func (c *cluster) createCluster(t *testing.T, p *corev1.Pod, name string) {
	t.Helper()
	claim, w := &corev1.PersistentVolumeClaim{}, c.suite.sim
	if !c.exists(t, resource.ClaimName(name), claim) {
		t.Fatalf("%s has no claim", name)
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	if w.disks[claim.UID] == nil { // no member has started on it
		w.disks[claim.UID] = &disk{member: fmt.Sprintf("%016x", w.rng.Uint64())}
	}

	d := w.disks[claim.UID]
	command := memberContainer(p).Args[0]
	switch {
	// A recovery abandons the old cluster, and gives the survivor a new member ID.
	case command == "new-cluster" && d.member == argument(p, "--member-id"):
		w.groups[d.cluster].recovered = true
		d.member = fmt.Sprintf("%016x", w.rng.Uint64())
	case strings.Contains(argument(p, "--data-dir"), admin.StandbyPrefix):
		// An in-place restore; no test cancels it later.
		*d = disk{member: fmt.Sprintf("%016x", w.rng.Uint64())}
	// The only other valid Job is a restore onto an empty disk.
	case command != "restore" || d.cluster != "":
		t.Fatalf("Job %q runs on the disk %+v, want a disk that suits it", memberContainer(p).Args, *d)
	}

	w.createGroup(argument(p, "--cluster-id"), name, d)
}
