package admin

// QuietPeriodVariable is the environment variable with which the operator asks `raftsman restore` to watch the backup
// location for a duration, and to fail with JobResult.InUse if another cluster writes to it. It is not a flag, because
// a RaftCluster may pin the image of release 0.2.0, which would reject the flag but ignores the variable.
const QuietPeriodVariable = "RAFTSMAN_RESTORE_QUIET_PERIOD"
