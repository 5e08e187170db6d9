package model

// The values of `raftsman backup owner --state`.
const (
	OwnerActive      = "active"
	OwnerHibernating = "hibernating"
	OwnerStopped     = "stopped"
)

// FirstVersionWithOwners is the first release that has that command.
const FirstVersionWithOwners = "0.4.0"

// OwnerRecord describes the attempt to record the result of plan.OwnerStateToRecord.
type OwnerRecord struct {
	// State is "" if there is nothing to record.
	State string
	// Job is nil if the Job for State does not exist yet. Problem explains why it cannot be read or created.
	Job     *Job
	Problem string
}
