package memorylimit

import (
	"runtime/debug"
	"runtime/metrics"
)

const (
	// busyBytes is the amount of allocations between two calls of Releaser.Check from which the process counts as busy.
	// A cluster's heartbeats and probes allocate far less.
	busyBytes = 64 << 20
	// quietReleases is the number of quiet calls after a busy one that release memory. More than one is needed, because
	// the caches and pools let go of their content only after a while.
	quietReleases = 3
)

// Releaser returns unused memory to the operating system after a burst. By itself, Go keeps room for as much garbage as
// there is live data, and notices freed caches only every two minutes. The zero value is ready for use.
type Releaser struct {
	allocated uint64 // by the process up to the last call
	releases  int    // that are still to come
}

// Check must be called once a minute.
func (r *Releaser) Check() {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)
	if r.isDue(sample[0].Value.Uint64()) {
		debug.FreeOSMemory()
	}
}

// isDue reports whether to release memory, given the total allocations of the process.
func (r *Releaser) isDue(allocated uint64) bool {
	isBusy := allocated-r.allocated >= busyBytes
	r.allocated = allocated

	switch {
	case isBusy:
		r.releases = quietReleases
		return false
	case r.releases == 0:
		return false
	}
	r.releases--
	return true
}
