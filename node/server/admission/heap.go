package admission

import (
	"context"
	"runtime"
	"runtime/metrics"
	"time"
)

// The marks for the live memory of the process, in percent of Go's memory limit. The garbage collector needs the rest.
const (
	// Large reservations wait while they would take the live memory beyond ceilingPercent.
	ceilingPercent = 80
	// Beyond dangerPercent, the identities that hold much lose connections.
	dangerPercent = 90
)

const (
	// minorShare is the part of the quota up to which an identity is not affected by a lack of memory elsewhere.
	minorShare = 16
	// shortageLasts is how long a measurement counts. If memory is still short then, there has been a newer one.
	shortageLasts = time.Second
)

// shortage is the part of the quota that the rest of the process has taken.
type shortage struct {
	bytes int64
	until time.Time
}

// FollowHeap adapts the quota to the live memory after each garbage collection, until ctx ends. It does not block.
func (q *Quota) FollowHeap(ctx context.Context) {
	runtime.AddCleanup(new([64]byte), func(struct{}) { // a smaller object could share its block with a live one
		if ctx.Err() != nil {
			return
		}

		samples := []metrics.Sample{
			{Name: "/gc/heap/live:bytes"},
			{Name: "/memory/classes/heap/stacks:bytes"},
			{Name: "/gc/gomemlimit:bytes"},
		}
		metrics.Read(samples)

		live := samples[0].Value.Uint64() + samples[1].Value.Uint64()
		q.observeHeap(int64(live), int64(samples[2].Value.Uint64()))
		q.FollowHeap(ctx)
	}, struct{}{})
}

// observeHeap adapts the quota to the live memory of the process and Go's memory limit, both in bytes.
func (q *Quota) observeHeap(live, goLimit int64) {
	q.mu.Lock()
	defer q.mu.Unlock()

	excess := live - goLimit/100*ceilingPercent
	free := q.limit - q.Used()
	q.mu.shortage = shortage{bytes: max(0, excess+free), until: time.Now().Add(shortageLasts)}

	if live <= goLimit/100*dangerPercent {
		return
	}
	for target := q.reserved.Load() - excess; q.reserved.Load() > target; {
		loser := q.largestShareLocked(byMemory)
		if loser == nil || loser.used <= q.limit/minorShare || !q.dropLocked(loser.largestAccount(byMemory, nil)) {
			return
		}
	}
}

// shortageLocked returns how many of the quota's free bytes an identity that holds so many cannot get.
func (q *Quota) shortageLocked(held int64) int64 {
	s := q.mu.shortage
	if s.bytes == 0 || held <= q.limit/minorShare || time.Now().After(s.until) {
		return 0
	}
	return s.bytes
}
