package admin

import "time"

// QuietPeriodVariable is the environment variable with which the operator asks `raftsman restore` to claim the backup
// location for the new cluster. Its value is the QuietPeriod. It is not a flag, because a RaftCluster may pin the image
// of release 0.3.0, which knows only the variable.
const QuietPeriodVariable = "RAFTSMAN_RESTORE_QUIET_PERIOD"

const (
	// idleUploadGap plus the archive interval is the longest pause between two uploads of a healthy cluster. An idle
	// leader uploads after a minute, and the rest allows for an election and for the upload itself.
	idleUploadGap = 85 * time.Second
	// maxQuietPeriod bounds the delay of a disaster recovery, even if the archive interval is an hour.
	maxQuietPeriod = 5 * time.Minute
)

// QuietPeriod returns how long the owner of a backup location must be silent before another cluster replaces it. The
// two usually have the same settings, so the claimant passes its own archive interval.
func QuietPeriod(archiveInterval time.Duration) time.Duration {
	return min(idleUploadGap+archiveInterval, maxQuietPeriod)
}
