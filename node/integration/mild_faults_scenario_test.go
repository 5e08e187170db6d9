package integration

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"raftsman.dev/node/config"
	"raftsman.dev/node/replication/storage/ondisk"
)

// This file generates the scenarios of TestMildFaults (see mild_faults_test.go) from a seed. A scenario specifies the
// settings of a cluster, the load, and the faults to inject. It is mild if its faults are so short, or slow all members
// so evenly, that clients may notice nothing but a delay. Most times are multiples of a period, which is the election
// timeout, but at least one second.

const (
	// mildElections is the length of the longest mild fault, in election timeouts.
	mildElections = 5
	// recoveryPeriods is the number of periods after the last fault within which all members must be ready.
	recoveryPeriods = 10
	// maxHeartbeats limits the real time that a long scenario takes. It counts the heartbeats of all members.
	maxHeartbeats = 20_000
	// The keys of the abandoned lease are long, so that deleting even a few of them needs much disk space.
	leasedKeyBytes = 2000
	maxLeasedKeys  = 15_000 // on all members together
	// catchUpRate is the bandwidth of a member that is catching up, in bytes per second.
	catchUpRate = 1_000_000
)

// scenario is the input of one trial. The shared fault affects all members for the whole duration. The local fault
// affects the members selected by on, and is repeated the given number of times on top of the shared fault. Either
// fault may be absent. If the local fault is an operation, such as a restart, length is how long a member is down or
// waits to be added.
//
//	|------------------------- shared, for duration --------------------------|
//	|- pause -|-- local, for length --|- pause -|-- local, for length --|
type scenario struct {
	election  time.Duration // the election timeout
	heartbeat time.Duration
	size      int   // the number of members
	memory    int64 // bytes for each member
	archive   bool  // whether the leader uploads a backup archive
	volume    int64 // the size of each volume, in bytes
	free      int64 // the free bytes on each volume without a fault
	shortLog  bool  // keep few log entries, so that a member that falls behind soon needs a snapshot

	putBytes     int
	leasedKeys   int // the number of keys attached to the lease that is never renewed
	abandonedTTL time.Duration

	shared   fault
	duration time.Duration

	local  fault
	on     faultTarget
	length time.Duration
	pause  time.Duration
	times  int

	releases bool // the locks are released during the local fault
	compacts bool // the history is compacted during the local fault
}

type faultTarget string

const (
	onLeader   faultTarget = "the leader"
	onFollower faultTarget = "a follower"
	onAll      faultTarget = "all"
)

type faultKind string

const (
	noFault      faultKind = ""
	stalledDisk  faultKind = "stalled disk"
	slowDisk     faultKind = "slow disk"
	fullDisk     faultKind = "full disk"
	cutLink      faultKind = "cut link"
	slowLink     faultKind = "slow link"
	lossyLink    faultKind = "lossy link"
	slowUploads  faultKind = "slow bucket"
	heavyRequest faultKind = "heavy request"
	cutOutgoing  faultKind = "cut of outgoing connections"

	restart        faultKind = "restart"
	crash          faultKind = "crash"
	longCatchUp    faultKind = "long catch-up"
	rollingRestart faultKind = "rolling restart"
	join           faultKind = "join"
	replacement    faultKind = "replacement"
)

// sharedKinds and localKinds return the kinds of fault to choose from. A kind that is listed twice is twice as likely.
func sharedKinds() []faultKind {
	return []faultKind{slowDisk, fullDisk, slowLink, lossyLink, slowUploads}
}

func localKinds() []faultKind {
	return []faultKind{
		stalledDisk, stalledDisk, slowDisk, fullDisk, heavyRequest,
		cutLink, cutLink, cutOutgoing, cutOutgoing, slowLink, lossyLink,
	}
}

// operationKinds returns the local faults that start members.
func operationKinds() []faultKind {
	return []faultKind{restart, crash, longCatchUp, rollingRestart, join, replacement}
}

// fault is a kind of fault with its severity.
type fault struct {
	kind  faultKind
	delay time.Duration // the delay of a sync, of a packet, or of uploading one MiB
	share float64       // the fraction of packets that are lost, or of the volume that is free
	bytes int           // the bytes that a heavy request replaces and deletes, or that a member must catch up on
}

func (f fault) String() string {
	switch {
	case f.kind == noFault:
		return "no fault"
	case f.delay > 0:
		return fmt.Sprintf("%s (%v)", f.kind, f.delay.Round(time.Millisecond))
	case f.share > 0:
		return fmt.Sprintf("%s (%.1f %%)", f.kind, 100*f.share)
	case f.bytes > 0:
		return fmt.Sprintf("%s (%d bytes)", f.kind, f.bytes)
	}
	return string(f.kind)
}

func (s scenario) String() string {
	return fmt.Sprintf("%d members with %d MiB, election timeout %v, heartbeat %v, archive %v, %d of %d MiB free\n"+
		"puts of %d bytes, an abandoned lease of %v with %d keys, short log %v, release %v, compaction %v\n"+
		"shared: %v for %v; local: %d times %v on %s for %v after %v; mild: %v",
		s.size, s.memory>>20, s.election, s.heartbeat, s.archive, s.free>>20, s.volume>>20,
		s.putBytes, s.abandonedTTL, s.leasedKeys, s.shortLog, s.releases, s.compacts,
		s.shared, s.duration, s.times, s.local, s.on, s.length, s.pause, s.isMild())
}

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// logUniform returns a random value from low to high, with equal weight for each order of magnitude. Bugs are most
// common at the ends of a range, so each end is returned in a tenth of the cases: the position is drawn from -0.125 to
// 1.125, and then clamped to the range from 0 to 1.
func logUniform[T ~int | ~int64 | ~float64](r *rand.Rand, low, high T) T {
	position := min(max(1.25*r.Float64()-0.125, 0), 1)
	return min(T(float64(low)*math.Pow(float64(high)/float64(low), position)), high)
}

// newScenario returns the scenario for a seed. A third of the scenarios have an operation, and the others have faults.
func newScenario(seed uint64) scenario {
	r := rand.New(rand.NewPCG(seed, 0))
	var s scenario
	s.chooseSettings(r)
	if r.IntN(3) == 0 {
		s.chooseOperation(r)
	} else {
		s.chooseFaults(r)
	}

	s.putBytes = logUniform(r, 10, 10_000)
	if s.has(slowUploads) { // uploads can only fall behind if many bytes are written
		s.archive = true

		// The size+1 Go clients write to all size members, so this keeps the total cost independent of the cluster
		// size.
		s.putBytes = logUniform(r, 100_000, 2_000_000) / (s.size * (s.size + 1))
	}
	s.leasedKeys = logUniform(r, 1, maxLeasedKeys/max(s.size, 3))
	s.abandonedTTL = logUniform(r, 2*s.period(), s.duration/3).Round(time.Second)

	if s.has(stalledDisk, cutLink, cutOutgoing) && r.IntN(2) == 0 {
		s.chooseLastingFault(r)
	}
	return s
}

// chooseSettings chooses among all settings that a RaftCluster allows, and prefers the defaults.
func (s *scenario) chooseSettings(r *rand.Rand) {
	s.election = time.Second
	s.heartbeat = 100 * time.Millisecond
	if r.IntN(2) == 0 {
		s.election = logUniform(r, 100*time.Millisecond, time.Minute).Round(10 * time.Millisecond)
		s.heartbeat = s.election / logUniform[time.Duration](r, 5, 20)
		s.heartbeat = min(max(s.heartbeat, 10*time.Millisecond), 10*time.Second)
	}

	s.size = oneOf(r, 3, 3, 3, 3, 5, logUniform(r, 1, 15))
	s.memory = logUniform[int64](r, config.MinMemory, 8<<30)
	s.archive = r.IntN(3) == 0
	s.volume = logUniform[int64](r, 128<<20, 16<<30)
	s.free = logUniform(r, s.volume/5, s.volume)
}

// chooseFaults chooses a shared fault, a local fault, or both.
func (s *scenario) chooseFaults(r *rand.Rand) {
	if r.IntN(2) == 0 {
		s.shared = s.chooseSeverity(r, oneOf(r, sharedKinds()...))
	}

	s.on = oneOf(r, onLeader, onFollower, onAll)
	if s.shared.kind == noFault || r.IntN(2) == 0 {
		s.local = s.chooseSeverity(r, oneOf(r, localKinds()...))
		s.length = logUniform(r, s.election, mildElections*s.election).Round(time.Millisecond)
		s.pause = logUniform(r, s.period(), 10*s.period()).Round(time.Millisecond)
		s.times = oneOf(r, 1, 1, 2, 4)

		if r.IntN(4) == 0 { // not mild, but all other properties hold
			s.length = logUniform(r, 6*s.period(), 60*s.period()).Round(time.Millisecond)
			s.times = 1
		}
	}

	s.duration = time.Duration(s.times)*(s.pause+s.length) + recoveryPeriods*s.period()
	if s.shared.kind != noFault {
		affordable := min(s.affordableTime(), 10*time.Minute)
		s.duration = logUniform(r, s.duration, max(s.duration, affordable)).Round(time.Millisecond)
	}
}

// chooseLastingFault prolongs the local fault until members redirect their clients, and up to several minutes. If the
// fault affects all members, it is a quorum loss.
func (s *scenario) chooseLastingFault(r *rand.Rand) {
	shortest := 8 * s.period()
	longest := max(shortest, min(240*s.period(), s.affordableTime()))
	s.length = logUniform(r, shortest, longest).Round(time.Millisecond)
	s.times = 1
	s.duration = s.pause + s.length + recoveryPeriods*s.period()

	s.shortLog = r.IntN(2) == 0
	s.releases = r.IntN(2) == 0
	s.compacts = r.IntN(2) == 0
}

// affordableTime returns the virtual time in which the members send about maxHeartbeats heartbeats. The cost is assumed
// to grow with the square of the cluster size, because every pair of members exchanges pings.
func (s scenario) affordableTime() time.Duration {
	return maxHeartbeats * s.heartbeat / time.Duration(s.size*s.size/3+1)
}

// chooseOperation chooses an operation, and makes the cluster large enough to tolerate one stopped member.
func (s *scenario) chooseOperation(r *rand.Rand) {
	s.size = min(max(s.size, 3), 7)
	s.shortLog = r.IntN(2) == 0
	s.local = s.chooseSeverity(r, oneOf(r, operationKinds()...))
	s.on = oneOf(r, onLeader, onFollower)
	s.length = logUniform(r, s.period()/10, 15*s.period()).Round(time.Millisecond)
	s.pause = logUniform(r, 2*s.period(), 5*s.period()).Round(time.Millisecond)
	s.times = 1
	s.duration = s.pause + s.length + s.catchUpTime() + recoveryPeriods*s.period()

	switch s.local.kind {
	case rollingRestart:
		s.on = onAll
	case join:
		s.on = onFollower
	}

	if s.has(longCatchUp) {
		s.volume = max(s.volume, 1<<30)
		s.free = s.volume
	} else if r.IntN(2) == 0 { // without a delay, requests take no time, so none is running at a stop
		s.shared = s.chooseSeverity(r, oneOf(r, slowDisk, slowLink))
		s.shared.delay = min(s.shared.delay, s.election/3) // an election must fit into its timeout
	}
}

// chooseSeverity returns a fault of the given kind that a cluster can tolerate if its election timeout suits its disks
// and links.
func (s *scenario) chooseSeverity(r *rand.Rand, kind faultKind) fault {
	f := fault{kind: kind}
	switch kind {
	case slowDisk:
		f.delay = logUniform(r, s.election/10, 3*s.election/2)
	case fullDisk:
		f.share = logUniform(r, 0.01, 0.12)
	case slowLink:
		longest := min(s.election/3, 500*time.Millisecond)
		f.delay = logUniform(r, longest/10, longest)
	case lossyLink:
		// Each loss stops a connection for 200 ms or more, which a short election timeout tolerates only now and then.
		f.share = logUniform(r, 0.02, 0.2) * min(s.election.Seconds(), 1)
	case slowUploads:
		f.delay = logUniform(r, 500*time.Millisecond, 10*time.Second)
	case heavyRequest:
		f.bytes = logUniform(r, 100_000, 10_000_000)
	case longCatchUp:
		f.bytes = logUniform(r, 4_000_000, 25_000_000)
	}
	return f
}

// period returns the unit of most times in a trial: the election timeout, but at least one second.
func (s scenario) period() time.Duration { return max(s.election, time.Second) }

func (s scenario) has(kinds ...faultKind) bool {
	return slices.Contains(kinds, s.shared.kind) || slices.Contains(kinds, s.local.kind)
}

// losesHeartbeats reports whether the scenario drops messages between members, which may cause elections.
func (s scenario) losesHeartbeats() bool { return s.has(cutLink, cutOutgoing, lossyLink) }

func (s scenario) hasOperation() bool { return s.has(operationKinds()...) }

// catchUpTime returns how long the data of a long catch-up takes on its link.
func (s scenario) catchUpTime() time.Duration {
	if !s.has(longCatchUp) {
		return 0
	}
	return time.Duration(s.local.bytes) * time.Second / catchUpRate
}

// sharedWait returns the longest delay that the shared fault alone causes for a request. For a lossy link, this is only
// an estimate.
func (s scenario) sharedWait() time.Duration {
	switch s.shared.kind {
	case slowDisk: // a running sync and then the request's own sync, first on the leader and then on a follower
		return 4 * s.shared.delay
	case slowLink: // three round trips: to the leader, for the leader's previous batch, and for this request
		return 6 * s.shared.delay
	case fullDisk:
		return ondisk.MeasureInterval // a member that notices the fault first accepts no entries meanwhile
	case lossyLink:
		return 3 * time.Second
	}
	return 0
}

// localWait returns how long the local fault can keep a member from working while it has clients.
func (s scenario) localWait() time.Duration {
	switch {
	case s.has(heavyRequest), s.hasOperation():
		return 0
	case s.local.kind == fullDisk:
		return s.length + ondisk.MeasureInterval
	}
	return s.length
}

// isMild reports whether clients must notice nothing but a delay. That is so if the local fault and the delay of the
// shared fault together last at most mildElections election timeouts. Repetitions of the local fault count as one long
// fault if the pause between them is too short for a request to recover.
func (s scenario) isMild() bool {
	// After a cut, TCP's next retransmission or an election can take two periods.
	recovery := s.sharedWait()
	if s.has(cutLink, cutOutgoing) {
		recovery = max(recovery, 2*s.period())
	}

	longest := s.localWait()
	if s.pause < recovery { // a request may not fit between two faults, so they are one long fault
		longest += time.Duration(s.times-1) * (s.pause + s.length)
	}
	return s.localWait() == 0 || longest+s.sharedWait() <= mildElections*s.election
}
