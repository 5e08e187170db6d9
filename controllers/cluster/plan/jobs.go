package plan

import (
	"fmt"
	"strings"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// A restore and a recovery both rewrite a member's volume with a Kubernetes Job, and no member may run in the meantime.
// This file has the steps that they share: stop all Pods, run the Job, delete the Job, and start the Pods again. Each
// function takes a partly filled Step s with the caller's reason and message, and completes it.

// Job is the observed state of the Kubernetes Job for a restore, a recovery or a backup.
type Job struct {
	Name, UID string
	// Key is the RunJob.Key with which the Job was created.
	Key string
	// PublicKey verifies the signatures that a backup Job creates.
	PublicKey api.PublicKey
	// Foreign is true if the Job has another owner. Terminating is true while the Job and its Pods are being deleted.
	Foreign, Terminating bool
	// Suspended is true if Kubernetes starts no Pod for the Job.
	Suspended bool
	// Failed is true once Kubernetes has given up, or the last attempt has reported that a retry would fail too.
	Succeeded, Failed bool
	// Running is true while the container of an attempt is running.
	Running bool
	// Problem is the error of the last attempt.
	Problem string
	// Unreachable is true if the last attempt could not list the backups.
	Unreachable bool
	// NoSuchState is true if the backups do not contain exactly one state that matches the request.
	NoSuchState bool
	// FullVolumeBytes is the size of the file system if it was too small for the last attempt, and 0 otherwise.
	FullVolumeBytes int64
	// Blocked explains why Kubernetes runs no Pod for the unfinished Job. It is empty if a Pod is running or about to
	// run.
	Blocked string
	Result  admin.JobResult
}

// advanceJob returns the next step toward finishing the Job that run describes: it stops all Pods, deletes any Job for
// a different task, starts the Job, and waits for it. Call it only while the outcome is jobUnfinished.
func stopForJob(want Spec, seen Observation, s Step, run RunJob) (Step, bool) {
	j := seen.Job
	switch {
	case seen.StatefulSet.Replicas > 0:
		s.Action, s.Message = ScaleStatefulSet{StatefulSet: seen.StatefulSet}, s.Message+": stopping all Pods"
	case len(seen.Pods) > 0:
		return s.wait("%s: waiting until Pod %s is gone%s",
			s.Message, seen.Pods[0].Name, withReason(seen.Pods[0].TerminatingReason))
	case j == nil:
		s.Action, s.Message = run, fmt.Sprintf("%s: starting a Job on the volume of %s", s.Message, run.Member)
	case j.Foreign || j.Terminating || j.Key != run.Key:
		return deleteJob(j, s), true
	case j.Blocked != "":
		s.Reason = api.ReasonPodBlocked
		return s.wait("%s: Job %s cannot run: %s; %s", s.Message, j.Name, j.Blocked, blockedRemedy(want, seen, run))
	case !j.Succeeded && !j.Failed:
		return s.wait("%s: %s", s.Message, j.describeUnfinished())
	default:
		return s, false
	}
	return s, true
}

// blockedRemedy tells the user what to do about a Job whose Pod Kubernetes cannot run.
func blockedRemedy(want Spec, seen Observation, run RunJob) string {
	claim, _ := seen.claim(run.Member)
	boundElsewhere := claim.Bound && strings.Contains(seen.Job.Blocked, "node affinity")
	hasNoData := !seen.Persisted.Initialized || (claim.CreatedEmpty && claim.MemberID == "")
	stranded := seen.describeStranded(want, claim)

	switch {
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

// describeUnfinished describes a Job that has not ended. A failed attempt is reported in preference to a running
// attempt, because Kubernetes retries several times even if the Job can never succeed.
func (j *Job) describeUnfinished() string {
	switch {
	case j.Problem != "":
		return fmt.Sprintf("an attempt of Job %s has failed, and Kubernetes is retrying: %s", j.Name, j.Problem)
	case j.Running:
		return fmt.Sprintf("Job %s has started, and has no result yet: its log shows whether it makes progress", j.Name)
	}
	return fmt.Sprintf("Job %s has no running Pod yet", j.Name)
}

// deleteJob turns s into the next step toward deleting j. The Job's Pod must be gone before a member uses the volume.
func deleteJob(j *Job, s Step) Step {
	switch {
	case j.Foreign:
		s, _ = s.wait("%s: %s", s.Message, j.Problem)
	case j.Terminating:
		s, _ = s.wait("%s: waiting until Job %s is gone", s.Message, j.Name)
	default:
		s.Action, s.Message = DeleteJob{Job: *j}, fmt.Sprintf("%s: deleting Job %s", s.Message, j.Name)
	}
	return s
}

// startAfterJob returns the next step after the Job has succeeded: it deletes the Job, and then starts the Pods. Call
// it only while startedAfterJob is false.
func startAfterJob(seen Observation, s Step, replicas int32) (Step, bool) {
	switch {
	case seen.Job != nil:
		return deleteJob(seen.Job, s), true
	case seen.StatefulSet.Replicas < replicas:
		s.Action = ScaleStatefulSet{StatefulSet: seen.StatefulSet, Replicas: replicas}
		s.Message = s.Message + ": starting the Pods"
		return s, true
	}
	return s, false
}
