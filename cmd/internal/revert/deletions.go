package revert

// A script that deletes keys one by one would fill the list of recent changes with its last deletions, but the user
// needs the revision of its first. A series of single-key deletions, called a run, is therefore listed as one change:
//
//	revision   20     21     22        23     ...  61
//	           del a  del b  put busy  del c  ...  del z    revisions 20 to 61
//
// The history records neither clients nor timestamps, so runs are detected heuristically. The following limits keep
// ordinary traffic from being mistaken for a run.
const (
	// minRunKeys is the minimum length of a run. Fewer deletions fit into the list individually.
	minRunKeys = 10
	// maxGapRevisions is the maximum number of revisions between two deletions in a run. It allows for one deletion per
	// second while other prefixes receive 1,000 writes per second.
	maxGapRevisions = 1000
	// maxGapChanges is the maximum number of other listed changes between two deletions in a run. Reverting
	// the run also reverts those changes.
	maxGapChanges = 10
	// maxChurn is the limit for deletionRun.churn. A lock or a queue creates as many keys as it deletes, and exceeds
	// this limit before its deletions reach minRunKeys.
	maxChurn = minRunKeys - 2
)

// deletionRun collects single-key deletions that may form a run. The zero value is an empty run.
type deletionRun struct {
	before []change // the other changes before the first deletion
	first  []change // the first deletions, at most minRunKeys
	// total summarizes all deletions as one change.
	total change

	// gapChanges counts the other changes since the last deletion.
	gapChanges int
	// churn distinguishes a cleanup from a lock or a queue, which creates a key for each key that it deletes. Each
	// creation adds 2 and each deletion subtracts 1, so churn grows unless there are at least two deletions per
	// creation. For a lock, it grows by 1 per cycle.
	churn int
}

// endsBefore reports whether the run has exceeded a limit, so that a change at revision cannot be part of it.
func (r *deletionRun) endsBefore(revision int64) bool {
	return revision-r.total.lastRevision > maxGapRevisions || r.gapChanges > maxGapChanges || r.churn > maxChurn
}

// addDeletion adds a single-key deletion. The first deletion starts the run, and discards the counts from before it.
// recent holds the other changes so far.
func (r *deletionRun) addDeletion(c change, recent []change) {
	if len(r.first) < minRunKeys {
		r.first = append(r.first, c)
	}
	if len(r.first) == 1 {
		*r = deletionRun{before: recent, first: r.first, total: c}
		return
	}

	r.total.lastRevision = c.revision
	r.total.deleted++
	r.total.interleaved += r.gapChanges
	r.gapChanges = 0
	r.churn = max(r.churn-1, 0)
}

// addOther records a change that is not a single-key deletion.
func (r *deletionRun) addOther(c change) {
	r.gapChanges++
	r.churn += 2 * c.created
}

// end resets the run, and returns the changes to list: the summary if the run was long enough, and otherwise the
// individual deletions.
func (r *deletionRun) end() []change {
	changes := r.first
	if len(changes) == minRunKeys {
		changes = []change{r.total}
	}

	*r = deletionRun{}
	return changes
}
