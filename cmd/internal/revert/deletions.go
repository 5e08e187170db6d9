package revert

// A script that deletes keys one by one fills the list with its last deletions, but the user needs its first. So a run
// of single deletions is listed as one change:
//
//	revision   20     21     22        23     ...  61
//	           del a  del b  put busy  del c  ...  del z    revisions 20 to 61: return to 19
//
// The history has no callers and no times, so a run is a guess. These limits keep ordinary traffic out of it.
const (
	// minRunKeys: fewer deletions fit into the list, where each keeps its revision.
	minRunKeys = 10
	// maxGapRevisions bounds the distance of two deletions. It allows for one deletion per second while other prefixes
	// get 1,000 writes per second.
	maxGapRevisions = 1000
	// maxGapChanges bounds the other changes below the prefix between two deletions. An undo of the run takes them too.
	maxGapChanges = 10
	// maxChurn ends the runs of a lock or a queue, which creates as many keys as it deletes, before minRunKeys.
	maxChurn = minRunKeys - 2
)

// deletionRun collects single deletions that may belong together. The zero value is empty.
type deletionRun struct {
	first []change // at most minRunKeys
	total change

	// gapChanges counts the other changes since the last deletion.
	gapChanges int
	// churn rises by 2 for a created key and falls by 1 for a deletion. It grows unless deletions clearly prevail.
	churn int
}

// endsBefore reports whether a change at a revision is too far from the run to be part of it.
func (r *deletionRun) endsBefore(revision int64) bool {
	return revision-r.total.lastRevision > maxGapRevisions || r.gapChanges > maxGapChanges || r.churn > maxChurn
}

func (r *deletionRun) addDeletion(c change) {
	if len(r.first) < minRunKeys {
		r.first = append(r.first, c)
	}
	if len(r.first) == 1 {
		*r = deletionRun{first: r.first, total: c}
		return
	}

	r.total.lastRevision = c.revision
	r.total.deleted++
	r.total.interleaved += r.gapChanges
	r.gapChanges = 0
	r.churn = max(r.churn-1, 0)
}

func (r *deletionRun) addOther(c change) {
	r.gapChanges++
	r.churn += 2 * c.created
}

// end empties the run, and returns the changes to list for it.
func (r *deletionRun) end() []change {
	changes := r.first
	if len(changes) == minRunKeys {
		changes = []change{r.total}
	}

	*r = deletionRun{}
	return changes
}
