package archive

import (
	"fmt"
	"time"
)

// uploadSlack is how long an upload may be overdue before the archive no longer counts as working. The archived time
// advances in every interval, even without writes.
const uploadSlack = 2 * time.Minute

// lagProblem returns a problem if the newest archived state, whose age is lag, is older than the interval explains.
// This is the only place that judges the age. The operator, the status commands and the alerts repeat the result,
// because they would need to know the interval.
//
// marking is how long the leader has been expected to archive marks of its own. An older state is no fault of its
// uploads: for example, the cluster was hibernated, or is a standby, which takes no marks.
func lagProblem(lag, marking, interval time.Duration) string {
	if min(lag, marking) <= interval+uploadSlack {
		return ""
	}
	return fmt.Sprintf("the newest archived state is more than %v old, although the upload interval is %v: "+
		"check the leader's log, its clock and the connection to the archive's location",
		interval+uploadSlack, interval)
}
