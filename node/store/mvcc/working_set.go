package mvcc

// indexShare is the size of a database divided by the size of its indexes and filters, roughly.
const indexShare = 32

// workingSetBytes estimates how much of the database is worth caching: the newest version of each key, and the indexes.
// History is mostly read once, by GC or by a watcher that catches up. With a larger cache, a store of 3 MB would hold
// 60 MB of deleted history in memory after each compaction.
//
// The store does not count its versions, but it has at least one for each live key and for each stored revision. A
// wrong estimate costs either memory or reads from the kernel's page cache.
func (s *Snapshot) workingSetBytes() int64 {
	versions := max(int64(s.state.Revision-s.state.dropped.revision), s.Keys(), 1)
	return s.state.UsedBytes/versions*s.Keys() + s.state.UsedBytes/indexShare
}
