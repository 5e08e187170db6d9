package plan

import (
	"fmt"
	"strings"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// A restore and a recovery both rewrite a member's volume with a Kubernetes Job, and no member may run in the meantime.
// This file has the steps that they share: stop all Pods, run the Job, delete the Job, and start the Pods again. Each
// function takes a partly filled Step s with the caller's reason and message, and completes it.

// jobOutcome is the result of the Job that the planner wants to run.
type jobOutcome int

const (
	// jobUnfinished means that there is no result yet. The Job may not even exist.
	jobUnfinished jobOutcome = iota
	jobFailed
	jobSucceeded
)

// outcomeOf returns the result of the Job that run describes. A result counts only while all Pods are stopped, and only
// if the observed Job was created for the same task.
func outcomeOf(seen Observation, run model.RunJob) jobOutcome {
	j := seen.Job
	switch {
	case !allPodsStopped(seen) || j == nil || !jobPerforms(j, run) || j.Blocked != "":
		return jobUnfinished
	case j.Failed:
		return jobFailed
	case j.Succeeded:
		return jobSucceeded
	}
	return jobUnfinished
}

// allPodsStopped reports whether no member's Pod exists or is about to be created.
func allPodsStopped(seen Observation) bool {
	return seen.StatefulSet.Replicas == 0 && len(seen.Pods) == 0
}

// jobPerforms reports whether j is the operator's Job for the task of run, and is not being deleted.
func jobPerforms(j *model.Job, run model.RunJob) bool {
	return !j.Foreign && !j.Terminating && j.Key == run.Key
}

// advanceJob returns the next step toward finishing the Job that run describes: it stops all Pods, deletes any Job for
// a different task, starts the Job, and waits for it. Call it only while the outcome is jobUnfinished.
func advanceJob(want Spec, seen Observation, s Step, run model.RunJob) Step {
	j := seen.Job
	switch {
	case seen.StatefulSet.Replicas > 0:
		s.Action, s.Message = model.ScaleStatefulSet{StatefulSet: seen.StatefulSet}, s.Message+": stopping all Pods"
		return s
	case len(seen.Pods) > 0:
		return s.WithWait("%s: waiting until Pod %s is gone%s",
			s.Message, seen.Pods[0].Name, model.WithReason(seen.Pods[0].TerminatingReason))
	case j == nil:
		s.Action, s.Message = run, fmt.Sprintf("%s: starting a Job on the volume of %s", s.Message, run.Member)
		return s
	case !jobPerforms(j, run):
		return deleteJob(j, s)
	case j.Blocked != "":
		s.Reason = api.ReasonPodBlocked
		return s.WithWait("%s: Job %s cannot run: %s; %s", s.Message, j.Name, j.Blocked, blockedRemedy(want, seen, run))
	}
	return s.WithWait("%s: %s", s.Message, describeUnfinishedJob(j))
}

// blockedRemedy tells the user what to do about a Job whose Pod Kubernetes cannot run.
func blockedRemedy(want Spec, seen Observation, run model.RunJob) string {
	claim, _ := seen.Claim(run.Member)
	boundElsewhere := claim.Bound && strings.Contains(seen.Job.Blocked, "node affinity")
	hasNoData := !seen.Persisted.Initialized || (claim.CreatedEmpty && claim.MemberID == "")
	// stranded is not empty if no usable node can reach the member's volume.
	stranded := describeStranded(seen, want, claim)

	switch {
	// The Job performs a recovery.
	case run.Restore == nil:
		return "if you correct the spec, also delete the Job"
	case stranded != "":
		return stranded
	case restoresFromVolume(run.Restore) && boundElsewhere && hasNoData:
		return fmt.Sprintf("one node must reach both the backup volume and the volume of %s: if they are on "+
			"different nodes or in different zones, delete the claim %s, which holds no data yet, "+
			"and the operator creates a new one", run.Member, claim.Name)
	case seen.VolumeNodes.BackupsElsewhere:
		return describeBackupsElsewhere(want)
	}
	return "the restore continues once that is corrected"
}

// describeUnfinishedJob describes a Job that has not ended. A failed attempt is reported in preference to a running
// attempt, because Kubernetes retries several times even if the Job can never succeed.
func describeUnfinishedJob(j *model.Job) string {
	switch {
	case j.Problem != "" && j.Progress != "":
		return fmt.Sprintf("an attempt of Job %s has failed, and Kubernetes is retrying: %s; "+
			"the new attempt reports: %s", j.Name, j.Problem, j.Progress)
	case j.Progress != "":
		return fmt.Sprintf("Job %s is running: %s", j.Name, j.Progress)
	case j.Problem != "":
		return fmt.Sprintf("an attempt of Job %s has failed, and Kubernetes is retrying: %s", j.Name, j.Problem)
	case j.Running:
		return fmt.Sprintf("Job %s has started, and has no result yet: its log shows whether it makes progress", j.Name)
	}
	return fmt.Sprintf("Job %s has no running Pod yet", j.Name)
}

// deleteJob turns s into the next step toward deleting j. The Job's Pod must be gone before a member uses the volume.
func deleteJob(j *model.Job, s Step) Step {
	switch {
	case j.Foreign:
		return s.WithWait("%s: %s", s.Message, j.Problem)
	case j.Terminating:
		return s.WithWait("%s: waiting until Job %s is gone", s.Message, j.Name)
	}
	s.Action, s.Message = model.DeleteJob{Job: *j}, fmt.Sprintf("%s: deleting Job %s", s.Message, j.Name)
	return s
}

// startedAfterJob reports whether the Job is gone and the StatefulSet has at least the given number of replicas again.
func startedAfterJob(seen Observation, replicas int32) bool {
	return seen.Job == nil && seen.StatefulSet.Replicas >= replicas
}

// startAfterJob returns the next step after the Job has succeeded: it deletes the Job, and then starts the Pods. Call
// it only while startedAfterJob is false.
func startAfterJob(seen Observation, s Step, replicas int32) Step {
	if seen.Job != nil {
		return deleteJob(seen.Job, s)
	}
	s.Action = model.ScaleStatefulSet{StatefulSet: seen.StatefulSet, Replicas: replicas}
	s.Message += ": starting the Pods"
	return s
}
