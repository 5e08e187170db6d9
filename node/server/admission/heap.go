package admission

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// The marks for the live memory of the process, in percent of Go's memory limit. The runtime needs about 15 % for
// itself.
const (
	// Large reservations wait while they would take the live memory beyond ceilingPercent. A burst of large writes
	// needs the rest in log and store, and cannot wait for it.
	ceilingPercent = 55
	// A sudden one that is alone may reach fullPercent, so that the largest response finds room.
	fullPercent = 82
	// Beyond dangerPercent, the identities that hold much lose connections.
	dangerPercent = 86
)

const (
	// minorShare is the part of the quota up to which an identity is not affected by a lack of memory elsewhere.
	minorShare = 16
	// shortageLasts is how long a measurement counts. After that, a reservation for which it has left no room waits for
	// a new one. So does a sudden reservation, which is larger than a minor share by itself.
	shortageLasts = time.Second
	// allocationTakes is how long a sudden reservation may not be allocated yet, and so be missing in a measurement.
	allocationTakes = 2 * time.Second
	// checkEvery is how many bytes may be reserved or read between two checks of the process's whole memory.
	checkEvery = 256 << 10
	// maxLimitFactor is how many times the quota Go's memory limit must be for no reservation to endanger it.
	maxLimitFactor = 4
	// maxScansPerGarbage is how many bytes a collection scans for each byte that it frees, at most, unless Go's memory
	// limit makes it run earlier.
	maxScansPerGarbage = 3
)

// expiring is a number of bytes that counts until a time.
type expiring struct {
	bytes int64
	until time.Time
}

func (e expiring) current() int64 {
	if e.bytes == 0 || time.Now().After(e.until) {
		return 0
	}
	return e.bytes
}

// heap is what the quota knows of the memory of the process. The quota's lock guards it.
type heap struct {
	shortage expiring // the part of the quota that the rest of the process has taken
	headroom int64    // bytes between ceilingPercent and fullPercent
	sudden   expiring // the latest sudden reservations

	runtime    goRuntime // nil if the heap is not followed, or has no limit
	collecting bool
	unchecked  int64 // bytes since the last check of the whole memory
	exceeded   bool  // the result of that check
}

// goRuntime is the runtime of the process.
type goRuntime interface {
	// exceedsLimit reports whether the process takes more than Go's memory limit now, with its garbage.
	exceedsLimit() bool
	// collect starts a garbage collection. With release, the free memory is then returned to the operating system.
	collect(release bool)
}

type thisProcess struct{}

func (thisProcess) exceedsLimit() bool {
	m := readMetrics("/memory/classes/total:bytes", "/memory/classes/heap/released:bytes", "/gc/gomemlimit:bytes")
	return m[0]-m[1] > m[2]
}

func (thisProcess) collect(release bool) {
	if release {
		go debug.FreeOSMemory()
	} else {
		go runtime.GC()
	}
}

// readMetrics returns metrics of the runtime, in the order of their names.
func readMetrics(names ...string) []int64 {
	samples := make([]metrics.Sample, len(names))
	for i, name := range names {
		samples[i].Name = name
	}
	metrics.Read(samples)

	values := make([]int64, len(names))
	for i := range samples {
		values[i] = int64(samples[i].Value.Uint64())
	}
	return values
}

// FollowHeap adapts the quota to the memory of the process, until ctx ends. It does not block.
func (q *Quota) FollowHeap(ctx context.Context) {
	if debug.SetMemoryLimit(-1) < maxLimitFactor*q.limit {
		q.setRuntime(thisProcess{})
		context.AfterFunc(ctx, func() { q.setRuntime(nil) })
	}
	q.observeCollections(ctx)
}

func (q *Quota) setRuntime(r goRuntime) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.mu.heap.runtime = r
}

// observeCollections measures the memory after each garbage collection.
func (q *Quota) observeCollections(ctx context.Context) {
	runtime.AddCleanup(new([64]byte), func(struct{}) { // a smaller object could share its block with a live one
		if ctx.Err() != nil {
			return
		}

		// First, so that a collection that this measurement allows to start is observed as well.
		q.observeCollections(ctx)

		m := readMetrics("/gc/heap/live:bytes", "/memory/classes/heap/stacks:bytes", "/gc/gomemlimit:bytes")
		q.observeHeap(m[0]+m[1], m[2])

		m = readMetrics("/gc/heap/goal:bytes", "/gc/heap/live:bytes", "/gc/scan/total:bytes")
		q.observeCollector(m[0]-m[1], m[2])
	}, struct{}{})
}

// observeHeap adapts the quota to the live memory of the process and Go's memory limit, both in bytes.
func (q *Quota) observeHeap(live, goLimit int64) {
	q.mu.Lock()
	defer q.mu.Unlock()

	h := &q.mu.heap
	excess := live - goLimit/100*ceilingPercent
	free := q.limit - q.Used()
	unallocated := min(max(h.sudden.current(), q.planned.Load()), q.Used())

	h.shortage = expiring{bytes: max(0, excess+unallocated+free), until: time.Now().Add(shortageLasts)}
	h.headroom = goLimit / 100 * (fullPercent - ceilingPercent)
	h.collecting = false

	if live > goLimit/100*dangerPercent {
		q.shedLocked(excess)
	}
}

// observeCollector takes the bytes of garbage that fit before the next collection, and those that it must scan.
//
// Thousands of connections give the collector much to scan and little room. It then runs without a pause, and makes
// each goroutine that allocates help it, above all the applier. If that lags, half of the clients' memory is shed.
func (q *Quota) observeCollector(garbage, scanned int64) {
	if garbage*maxScansPerGarbage >= scanned || !q.turns.Lagging() {
		return
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	if q.reserved.Load() > q.limit/3 {
		q.shedLocked(q.reserved.Load() / 2)
	}
}

// shedLocked closes connections of the identities that hold much, until that many bytes are released.
func (q *Quota) shedLocked(bytes int64) {
	for target := q.reserved.Load() - bytes; q.reserved.Load() > target; {
		loser := q.largestShareLocked(byMemory)
		if loser == nil || loser.used <= q.limit/minorShare || !q.dropLocked(loser.largestAccount(byMemory, nil)) {
			return
		}
	}
}

// shortageLocked returns how many of the quota's free bytes an identity cannot get that holds some and asks for more.
func (q *Quota) shortageLocked(held, more int64) int64 {
	h := &q.mu.heap
	switch {
	case held+more <= q.limit/minorShare:
		return 0
	case q.isSudden(more) && (h.sudden.current() == 0 || more > q.Used()):
		return max(0, h.shortage.current()-h.headroom)
	}
	return h.shortage.current()
}

func (q *Quota) isSudden(bytes int64) bool { return bytes > q.limit/minorShare }

// noteReservedLocked records a reservation that has succeeded.
func (q *Quota) noteReservedLocked(bytes int64) {
	sudden := &q.mu.heap.sudden
	if q.isSudden(bytes) {
		*sudden = expiring{bytes: sudden.current() + bytes, until: time.Now().Add(allocationTakes)}
	}
}

// PlanAllocation records that reserved bytes are allocated only later, because their request waits for a turn. The
// caller calls done when they are allocated or not needed any more. Until then they are missing in each measurement of
// the heap, which would give the same room to further requests.
func (q *Quota) PlanAllocation(bytes int64) (done func()) {
	q.planned.Add(bytes)
	return func() { q.planned.Add(-bytes) }
}

// needsCollection reports whether the account must wait for a garbage collection before it takes more bytes, and starts
// one. That is so if the measurement is outdated (see shortageLasts), and while the process exceeds Go's memory limit.
// The runtime lets that happen rather than spend more than half of the time on garbage, and large messages leave
// several times their size of it.
func (a *Account) needsCollection(more int64) bool {
	q := a.quota
	q.mu.Lock()
	defer q.mu.Unlock()

	h := &q.mu.heap
	if h.runtime == nil {
		return false
	}

	h.unchecked += more
	if h.exceeded || h.unchecked >= checkEvery {
		h.unchecked = 0
		h.exceeded = h.runtime.exceedsLimit()
	}

	holdsMuch := a.share.Load().used+more > q.limit/minorShare
	lackedRoom := holdsMuch && a.used+more > quietBytes && h.shortage.bytes > 0 &&
		q.Used()+more+h.shortage.bytes > q.limit
	outdated := (lackedRoom || q.isSudden(more)) && time.Now().After(h.shortage.until)
	waits := outdated || (h.exceeded && holdsMuch)
	if waits && !h.collecting {
		h.collecting = true
		h.runtime.collect(h.exceeded)
	}
	return waits
}

// maxReadDelay bounds the wait of one read. Only reading can complete a request, and so free its memory.
const maxReadDelay = 200 * time.Millisecond

// delayRead delays a connection that has read some bytes, for as long as needsCollection asks for it.
func (a *Account) delayRead(bytes int) {
	for waited := time.Duration(0); waited < maxReadDelay && a.needsCollection(int64(bytes)); {
		<-time.After(maxRetryInterval)
		waited += maxRetryInterval
	}
}
