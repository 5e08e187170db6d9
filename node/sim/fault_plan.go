package sim

import "math/rand/v2"

// appendsInFlight is the ratio of the default MaxInflightBytes to the default MaxAppendBytes in raft.Config. Plans with
// smaller sizes keep this ratio. Otherwise a single append could far exceed the in-flight limit and overflow a link's
// queue.
const appendsInFlight = 16

// FaultPlan specifies how often each kind of fault occurs in a run. Every run has a different plan, because a fault
// that is always present would hide the bugs that only occur without it.
type FaultPlan struct {
	// Intervals maps the name of a recurring fault (see recurringFaults) to the mean time between its occurrences, in
	// virtual milliseconds. Faults that are not listed do not occur.
	Intervals map[string]int64

	// Probabilities, in parts per million, for each message, disk write or other side effect.
	Loss, Duplication, Delay, PauseInRead   int
	CrashInWrite, PauseInWrite, DiskStutter int
	CrashAnywhere                           int
	// TargetedFault is the probability, in parts per million, that a fault strikes just as an election, a joint
	// membership or a leadership transfer begins.
	TargetedFault int
	// Batching is the probability, in parts per million, that a member waits for more inputs before it processes an
	// input.
	Batching int
	// CorruptChunk is the probability, in parts per million, that a snapshot chunk is corrupted in transit.
	CorruptChunk int

	// Members is the initial cluster size, KeepEntries is the number of applied entries that each log retains, and
	// Clients is the number of concurrent clients.
	Members     int
	KeepEntries uint64
	// InflightBytes sets raft.Config.MaxInflightBytes, and scales the size of one append with it. 0 selects the
	// default.
	InflightBytes int
	// TailBytes is the size of the log's tail that members keep in memory. Older entries are read from the disk.
	TailBytes int
	Clients   int
	// Finalized starts the cluster at the newest cluster version, instead of the first.
	Finalized bool
	// Pebble selects Pebble instead of the in-memory engine for the stores. The run then does not always replay
	// exactly.
	Pebble bool
}

// recurringFault is a fault or other disturbance that occurs at random intervals.
type recurringFault struct {
	name string
	// chance is the percentage of runs that include this fault. Each such run picks a mean interval between shortest
	// and longest, in virtual milliseconds.
	chance            int
	shortest, longest int64
	inject            func(*World)
}

func recurringFaults() []recurringFault {
	return []recurringFault{
		{"partition", 60, 2000, 20_000, func(w *World) { w.net.partition() }},
		{"heal", 100, 500, 8500, func(w *World) { w.net.healPartitions() }},
		{"follower left behind", 40, 3000, 10_000, onRunningHost(func(h *host) { h.w.net.leaveBehind(h) })},
		{"forked log", 25, 4000, 15_000, func(w *World) { w.net.forkLog() }},
		{"clog", 40, 500, 10_000, onLink((*network).clog)},
		{"throttle", 30, 1000, 15_000, onLink((*network).throttle)},
		{"misdirect", 30, 500, 10_000, onLink((*network).misdirect)},
		{"disconnect", 40, 300, 8000, onLink((*network).disconnect)},
		{"false report", 30, 100, 5000, onRunningHost((*host).reportLeaderStopped)},
		{"foreign message", 30, 200, 5000, onRunningHost((*host).receiveForeignMessage)},
		{"crash", 50, 1500, 20_000, onRunningHost((*host).crash)},
		{"kill", 40, 1500, 20_000, onRunningHost((*host).kill)},
		{"restart", 100, 300, 5300, (*World).restartOne},
		{"crash of all", 20, 15_000, 60_000, (*World).crashAll},
		{"pause", 30, 3000, 20_000, onRunningHost((*host).pause)},
		{"slow process", 30, 2000, 20_000, onRunningHost((*host).slowProcess)},
		{"clock", 30, 1000, 15_000, onRunningHost((*host).disturbClock)},
		{"wall clock", 60, 500, 10_000, onAnyHost((*host).stepWallClock)},
		{"slow disk", 30, 2000, 20_000, onRunningHost((*host).slowDisk)},
		{"torn write", 40, 3000, 20_000, onRunningHost((*host).tearWrite)},
		{"torn write of the store", 40, 1000, 10_000, onRunningHost((*host).tearStore)},
		{"disk fault", 50, 1000, 12_000, onRunningHost((*host).injectDiskFault)},
		{"corrupt log", 50, 500, 8000, onAnyHost((*host).corruptLog)},
		{"corrupt store", 40, 1500, 15_000, onAnyHost((*host).corruptStore)},
		{"empty volume", 20, 10_000, 60_000, onAnyHost((*host).emptyVolume)},
		{"swapped volumes", 20, 10_000, 60_000, (*World).swapVolumes},
		{"rollback", 30, 4000, 30_000, onAnyHost((*host).rollBack)},
		// While a store is altered, logs are not compacted and a leader with that store pauses. That weakens the other
		// faults, so most runs omit this one.
		{"altered state", 8, 1500, 15_000, onRunningHost((*host).alterStore)},
		{"membership change", 50, 2000, 15_000, (*World).changeMembership},
		{"upgrade", 25, 500, 5000, (*World).stepUpgrade},
		{"transfer", 40, 1000, 15_000, func(w *World) { w.transfer("leadership transfer") }},
		{"transfer storm", 5, 50, 350, func(w *World) { w.transfer("leadership transfer in a storm") }},
		{"operator step", 100, 300, 3300, (*World).runOperator},
		{"housekeeping", 70, 200, 2000, onRunningHost((*host).doHousekeeping)},
		{"lease", 50, 1000, 10_000, (*World).holdLease},
		{"writes at their limits", 50, 300, 3000, onRunningHost((*host).writeAtLimits)},
	}
}

// onRunningHost returns a function that injects the fault on a random running host.
func onRunningHost(inject func(*host)) func(*World) {
	return func(w *World) {
		if up := w.runningHosts(); len(up) > 0 {
			inject(pick(w, up))
		}
	}
}

// onAnyHost returns a function that injects the fault on a random host, running or not.
func onAnyHost(inject func(*host)) func(*World) {
	return func(w *World) { inject(pick(w, w.hosts)) }
}

// onLink returns a function that injects the fault on a random network link.
func onLink(inject func(*network, link)) func(*World) {
	return func(w *World) {
		if a, b := pick(w, w.hosts), pick(w, w.hosts); a != b {
			inject(&w.net, link{a.id, b.id})
		}
	}
}

// RandomFaultPlan returns a random fault plan.
func RandomFaultPlan(rng *rand.Rand) FaultPlan {
	// some returns a random value in [lo, hi] with a probability of chance percent, and 0 otherwise.
	some := func(chance int, lo, hi int64) int64 {
		if rng.IntN(100) >= chance {
			return 0
		}
		return lo + rng.Int64N(hi-lo+1)
	}

	rate := func(chance int, lo, hi int64) int { return int(some(chance, lo, hi)) }
	p := FaultPlan{
		Intervals:     map[string]int64{},
		Loss:          rate(60, 1000, 150_000),
		Duplication:   rate(50, 1000, 100_000),
		Delay:         rate(50, 1000, 60_000),
		PauseInRead:   rate(30, 100, 5000),
		CrashInWrite:  rate(60, 100, 5000),
		PauseInWrite:  rate(30, 100, 3000),
		DiskStutter:   rate(50, 1000, 100_000),
		CrashAnywhere: rate(40, 20, 1000),
		TargetedFault: rate(60, 20_000, 300_000),
		CorruptChunk:  rate(40, 5000, 100_000),
		Batching:      rate(50, 100_000, 900_000),
		Members:       []int{1, 3, 3, 3, 5}[rng.IntN(5)],
		KeepEntries:   []uint64{8, 30, 10_000}[rng.IntN(3)],
		TailBytes:     []int{256, 4 << 10, 32 << 20}[rng.IntN(3)],
		Clients:       1 + rng.IntN(6),
	}

	for _, f := range recurringFaults() {
		if mean := some(f.chance, f.shortest, f.longest); mean > 0 {
			p.Intervals[f.name] = mean
		}
	}
	p.Finalized = p.Intervals["upgrade"] == 0 && rng.IntN(4) > 0

	return p
}

// scheduleFaults schedules the recurring faults of the plan.
func (w *World) scheduleFaults() {
	for _, f := range recurringFaults() {
		if mean := w.plan.Intervals[f.name]; mean > 0 {
			w.recur(mean*millisecond, f.inject)
		}
	}
}

// recur injects a fault repeatedly, at random intervals around a mean, until the chaos phase ends.
func (w *World) recur(mean int64, inject func(*World)) {
	w.injectAfter(w.between(mean/10, 2*mean), func() {
		inject(w)
		w.recur(mean, inject)
	})
}

func (w *World) restartOne() {
	if down := w.selectHosts((*host).canRestart); len(down) > 0 {
		pick(w, down).restart()
	}
}

func (w *World) crashAll() {
	w.count("power lost everywhere")
	for _, h := range w.runningHosts() {
		h.crash()
	}
}
