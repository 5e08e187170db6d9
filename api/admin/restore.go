package admin

import "time"

// QuietPeriodVariable is the environment variable with which the operator asks `raftsman restore` to claim the backup
// location for the new cluster. Its value is the QuietPeriod. It is not a flag, because a RaftCluster may pin the image
// of release 0.3.0, which knows only the variable.
const QuietPeriodVariable = "RAFTSMAN_RESTORE_QUIET_PERIOD"

const (
	// idleUploadGap is the minute after which an idle leader uploads, plus time for an election and for the upload.
	idleUploadGap = 85 * time.Second
	// maxQuietPeriod bounds the delay of a disaster recovery, even if the archive interval is an hour.
	maxQuietPeriod = 5 * time.Minute
)

// UploadGap returns the longest pause between two uploads of a healthy cluster with the given archive interval.
func UploadGap(archiveInterval time.Duration) time.Duration { return idleUploadGap + archiveInterval }

// QuietPeriod returns how long the owner of a backup location must be silent before another cluster replaces it. The
// two usually have the same settings, so the claimant passes its own archive interval.
func QuietPeriod(archiveInterval time.Duration) time.Duration {
	return min(UploadGap(archiveInterval), maxQuietPeriod)
}
