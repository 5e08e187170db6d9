package plan

import (
	"fmt"
	"strings"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// Job is the Job of a restore, a recovery or a backup.
type Job struct {
	Name, UID string
	// Key is RunJob.Key.
	Key string
	// PublicKey verifies what the Job of a backup signs.
	PublicKey api.PublicKey
	// Foreign reports that it has another owner. Terminating is true while it is being deleted with its Pods.
	Foreign, Terminating bool
	// Suspended reports that Kubernetes starts no Pod for it.
	Suspended bool
	// Failed is true once Kubernetes has given up, or the last attempt says that another one would fail too.
	Succeeded, Failed bool
	// Running reports that the container of an attempt runs now.
	Running bool
	// Problem is the error of the last attempt.
	Problem string
	// Unreachable reports that the last attempt could not list the backups.
	Unreachable bool
	// NoSuchState reports that the backups do not have exactly one state that matches the request.
	NoSuchState bool
	// FullVolumeBytes is the size of a file system that was too small for the last attempt; otherwise 0.
	FullVolumeBytes int64
	// Blocked says why Kubernetes does not run a Pod of the unfinished Job; empty if one runs or is about to.
	Blocked string
	Result  admin.JobResult
}

// stopForJob returns the steps that stop all Pods and run a Job on a member's volume, as changes of s. It returns false
// once that Job has succeeded or failed.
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

// blockedRemedy returns what to do about a Job that Kubernetes does not run.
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

// describeUnfinished says what is known about a Job that has not ended. Kubernetes repeats a failed attempt several
// times, also if it can never succeed, so the failure comes first.
func (j *Job) describeUnfinished() string {
	switch {
	case j.Problem != "":
		return fmt.Sprintf("an attempt of Job %s has failed, and Kubernetes is retrying: %s", j.Name, j.Problem)
	case j.Running:
		return fmt.Sprintf("Job %s has started, and has no result yet: its log shows whether it makes progress", j.Name)
	}
	return fmt.Sprintf("Job %s has no running Pod yet", j.Name)
}

// deleteJob turns s into the next step that deletes a Job. Its Pod must be gone before a member uses the volume.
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

// startAfterJob returns the steps that delete the Job and start the Pods, as changes of s. It returns false once they
// are done.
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
