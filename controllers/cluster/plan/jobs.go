package plan

import (
	"fmt"

	"raftsman.dev/api/admin"
)

// Job is the Job of a restore, a recovery or a backup.
type Job struct {
	Name, UID string
	// Key is RunJob.Key.
	Key string
	// Foreign reports that it has another owner. Terminating is true while it is being deleted with its Pods.
	Foreign, Terminating bool
	// Failed is true once Kubernetes has given up.
	Succeeded, Failed bool
	// Problem is the error of the last attempt, or why Kubernetes does not run its Pod.
	Problem string
	Result  admin.JobResult
}

// stopForJob returns the steps that stop all Pods and run a Job on a member's volume, as changes of s. It returns false
// once that Job has succeeded or failed.
func stopForJob(seen Observation, s Step, run RunJob) (Step, bool) {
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
	case !j.Succeeded && !j.Failed:
		return s.wait("%s: Job %s is running%s", s.Message, j.Name, withProblem(j.Problem))
	default:
		return s, false
	}
	return s, true
}

func withProblem(problem string) string {
	if problem == "" {
		return ""
	}
	return "; " + problem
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
