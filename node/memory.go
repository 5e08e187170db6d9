package node

import (
	"time"

	"raftsman.dev/node/logging"
)

// freeUnusedMemory frees the cached keys that no client has read since the last call. If the member is at rest, it then
// returns the free memory to the operating system.
func (m *Member) freeUnusedMemory() {
	m.disk.Store.SweepRangeCache()
	m.cfg.ReleaseMemory()
}

// shareMemoryWithData keeps the request memory at the size that the stored data leaves for it. It sets the size before
// it returns, because a member may start with many leases.
//
// After that, once a second is enough. The data grows by a few MiB in that time, which the room for garbage absorbs.
func (m *Member) shareMemoryWithData() {
	var shortage logging.Fault
	resize := func() {
		sizes := m.cfg.Sizes
		data := m.disk.Store.MemoryBytes()
		left := sizes.ClientBytesBeside(data)
		m.servers.admission.SetLimit(left)

		if left > sizes.MinClientBytes() {
			shortage.Clear(m.cfg.Log, "the stored data fits into this member's memory again")
			return
		}
		shortage.Report(m.cfg.Log, "leases, users and indexes have reduced the request memory to its minimum",
			"dataBytes", data, "requestBytes", left,
			"next", "raise the member's memory limit, or remove leases, permissions or keys")
	}

	resize()
	m.every(time.Second, resize)
}
