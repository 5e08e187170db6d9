package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/replica"
	"raftsman.dev/node/replication/snapshot"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/replication/transport"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/lease"
)

// host is the machine of one member: the disk, which survives a power loss, and the process, which does not.
type host struct {
	w           *World
	id          raft.MemberID
	name        string
	incarnation raft.Incarnation
	salt        uint64 // of its log
	volume
	alteration alteration
	// Its log has harmless damage: further damage could remove the only remaining proof of a write.
	harmlessDamage bool
	diskFault      diskFault // the current fault of its disk
	olderVolume    *volume   // an older copy of its disk
	// peerHistory is what it has learned about the other members in all runs of its process.
	peerHistory     map[raft.MemberID]transport.PeerRecord
	storeCorrupt    bool // its store is corrupted
	corruptionKnown bool // that damage is detected at the next start
	rebuilding      bool // an empty store has replaced the damaged one and waits for a peer's state
	checked         memberState
	// joined: the member certainly belongs to the cluster.
	joined bool
	// upgraded: it runs the next release.
	upgraded bool

	// The process; nil and zero while it is down.
	runID   int // counts process runs: events of an earlier run are dropped
	faulty  *vfstest.Faulty
	dir     *datadir.Dir
	storage *storage.Disk
	log     *wal.Log
	store   *kv.Store
	replica *replica.Replica
	process
}

// process is the state that a host loses when its process ends.
type process struct {
	pausedUntil    int64    // paused until then
	results        []func() // results of the writer and the applier on their way to the replica
	deferred       []func()
	diskDelay      int64
	lag            int64 // additional delay of everything it does
	clock          clock
	stopped        bool // the process has stopped in the middle of its work; further effects are dropped
	killed         bool // only the process ends: what it has written stays with the operating system
	writing        bool
	writes         int // runs of the log writer
	applying       bool
	incoming       *snapshotTransfer                   // the snapshot that it receives
	transfers      map[raft.MemberID]*snapshotTransfer // outgoing snapshots
	leases         *lease.Manager
	watchers       *watchers
	sender         *snapshot.Sender
	receiver       *snapshot.Receiver
	throttle       *snapshot.Throttle
	sent           sent
	waitsForSpace  bool // its store waits for space
	unflushed      int  // runs of the applier since then
	logFull        bool // the log found no space for a segment
	space          raft.Space
	diverged       bool // its state differs from the majority's
	damageDetected bool // it has detected damage in its store
	peers          map[raft.MemberID]peerRecord
	readRevisions  map[string]int64 // the newest revision of each key that a read has returned
}

// errPower is the error of a write during which power is lost.
var errPower = errors.New("power is lost here")

func (w *World) add() *host { return w.addNamed(fmt.Sprint("m", len(w.hosts)+1)) }

// addNamed starts a host with an empty disk.
func (w *World) addNamed(name string) *host {
	h := w.newHost(name)
	h.start()
	return h
}

// newHost creates a host with an empty disk and the next ID.
func (w *World) newHost(name string) *host {
	h := &host{
		w:           w,
		id:          raft.MemberID(len(w.hosts) + 1),
		name:        name,
		upgraded:    w.finalizing,
		volume:      volume{disk: vfstest.NewMem(), backends: map[string]backend{}},
		peerHistory: map[raft.MemberID]transport.PeerRecord{},
	}
	w.hosts = append(w.hosts, h)
	return h
}

func (h *host) up() bool { return h.replica != nil }

// member returns the host as a new member of a cluster.
func (h *host) member() raft.Member { return raft.Member{ID: h.id, Name: h.name} }

// start starts the process from the data on its disk.
func (h *host) start() {
	if !h.identify() {
		return
	}

	restored, err := h.openStorage()
	if err != nil {
		h.startFailed(err)
		return
	}
	if err := h.newReplica(restored); err != nil {
		h.startFailed(errors.Join(err, h.storage.Close()))
		return
	}

	if h.diskFault.damaged {
		h.w.fail("member %d starts although its data is damaged: %s", h.id, h.diskFault.kind)
	}

	h.openTransfers()
	if err := h.openLeases(); h.stoppedBy(err) {
		return
	}

	h.rebuilding = h.replica.BasicStatus().Rebuilding
	h.storage.SetCatchUpIndex(h.replica.BasicStatus().Commit)
	h.w.checker.checkStart(h, restored)
	h.w.trace(h.id, "up, incarnation %d, %+v", h.incarnation, h.replica.BasicStatus())
	h.later(h.w.between(0, tick), h.tick)
	h.proposeLeaseDecisions()
	h.measureSpace()
}

// newReplica creates the replica.
func (h *host) newReplica(restored raft.Restored) error {
	r, err := replica.New(replica.Config{
		Core: raft.Config{
			ID:               h.id,
			Incarnation:      h.incarnation,
			ElectionTicks:    10,
			HeartbeatTicks:   1,
			CaughtUpLag:      8,
			TailBytes:        h.w.plan.TailBytes,
			MaxAppendBytes:   h.w.plan.InflightBytes / appendsInFlight,
			MaxInflightBytes: h.w.plan.InflightBytes,
			Rand:             rand.New(rand.NewPCG(h.w.seed, uint64(h.id)<<16|uint64(h.incarnation))),
		},
		Log:      h.log,
		Store:    h.store,
		Restored: restored,
		Env:      h,
		Tuning: replica.Tuning{
			RequestTicks:         100,
			RetryTicks:           20,
			KeepEntries:          h.w.plan.KeepEntries,
			MaxApplyBacklogBytes: 100 * int(h.w.plan.KeepEntries), // about as many entries
		},
	})
	if err != nil {
		return fmt.Errorf("start: %w", err)
	}

	h.replica = r
	if err := h.checkRollback(restored); err != nil {
		h.replica = nil
		return err
	}

	return nil
}

// segmentBytes is the size of a log segment. It is small, so that a run has many segments.
const segmentBytes = 8 << 10

// keepBytes bounds the entries that opening the log returns. It is small, so that a starting member reads most of
// what it applies back from the log.
const keepBytes = 256

// identify opens the data directory and reads the member's identity and incarnation.
func (h *host) identify() bool {
	h.runID++
	h.process = process{
		readRevisions: map[string]int64{},
		peers:         map[raft.MemberID]peerRecord{},
		transfers:     map[raft.MemberID]*snapshotTransfer{},
	}

	h.faulty = vfstest.NewFaulty(h.disk, h.diskFault.rule)
	dir, err := datadir.Open(h.faulty, "data", h.name, raft.Incarnation(h.runID), func() uint64 { return uint64(h.id) })
	if err != nil {
		h.startFailed(err)
		return false
	}

	h.dir, h.incarnation = dir, dir.Identity().Incarnation
	h.salt = dir.LogSalt()
	if dir.Identity().Member != h.id {
		h.w.fail("the process of member %d opened the data directory of member %d without an error",
			h.id, dir.Identity().Member)
	}

	return true
}

// identity returns the identity that the member sends when it connects.
func (h *host) identity() transport.Identity {
	id := h.dir.Identity()
	return transport.Identity{
		Member:      id.Member,
		Cluster:     id.Cluster,
		Incarnation: id.Incarnation,
		RunID:       uint64(h.runID),
		Name:        id.Name,
	}
}

// join makes the host a member of the cluster.
func (h *host) join(cluster raft.ClusterID) error {
	err := h.dir.Join(cluster)
	h.joined = err == nil
	return err
}

// inThisRun wraps a function so that it has no effect once this run of the process has ended.
func (h *host) inThisRun(do func()) func() {
	runID := h.runID
	return func() {
		if h.runID == runID && h.up() {
			do()
		}
	}
}

// later runs do after a delay, in this run of the process only. If the process is paused by then, do runs when it
// resumes.
func (h *host) later(delay int64, do func()) {
	h.w.after(delay+h.lag, h.inThisRun(func() {
		if !h.deferIfPaused(do) {
			do()
		}
	}))
}

// stepLater runs do like later, and then the replica.
func (h *host) stepLater(delay int64, do func()) {
	h.later(delay, func() {
		do()
		h.endStep()
	})
}

// endStep runs the replica after an input: at once, or a little later, so that further inputs may come first. Package
// runner also delivers all that has arrived before it runs the replica.
func (h *host) endStep() {
	if h.stopped || h.w.noFaults || !h.w.chance(h.w.plan.Batching) {
		h.pump()
		return
	}
	h.w.checker.check(h)
	h.later(h.w.between(0, millisecond), h.pump)
}

// strike schedules a fault of this run of the process, like World.strike, and counts it under a name.
func (h *host) strike(perMillion int, within int64, name string, inject func()) {
	h.w.strike(perMillion, within, h.inThisRun(func() {
		h.w.countFault(name)
		inject()
	}))
}

// deferIfPaused reports whether the process is paused; in that case do runs when it resumes.
func (h *host) deferIfPaused(do func()) bool {
	if h.w.now >= h.pausedUntil {
		return false
	}
	h.deferred = append(h.deferred, do)
	return true
}

// pump runs the replica. It ends the process if it stopped on the way.
func (h *host) pump() {
	h.replica.Pump()
	h.w.checker.check(h)
	if h.stopped {
		h.crash()
	}
}

// crash ends the process. After a power loss, each unsynced write is kept or lost at random; after a kill all are
// kept.
func (h *host) crash() {
	if !h.up() {
		return
	}

	h.replica.Stop()
	h.replica = nil
	h.runID++
	h.powerOff()
	if h.killed {
		h.w.net.reportStopped(h)
	}

	stores := h.crashBackends(h.w)
	_ = h.sender.Close() // of a process that has ended
	h.backend().Set()
	h.closeWatchers()
	err := h.store.Close()
	if !h.damageDetected {
		h.failOnError("close the store", err)
	}

	h.store, h.backends = nil, stores
	h.saveVolume()
	if h.w.noFaults || h.w.rng.IntN(3) == 0 { // a process that restarts before the others notice is the harder case
		h.w.after(h.w.between(millisecond, 100*millisecond), h.restart)
	}
}

// restart starts the process if it is down and has its data.
func (h *host) restart() {
	if h.canRestart() {
		h.start()
	}
}

func (h *host) canRestart() bool {
	return !h.up() && !h.diskFault.dataLost && h.diskFault.kind != notStarted
}

// powerOff leaves on the disk what survives a power loss. If only the process was killed, everything survives.
func (h *host) powerOff() {
	h.closeDir()
	if h.killed {
		h.w.countFault("process killed")
		h.w.trace(h.id, "killed")
		return
	}

	h.w.countFault("crash")
	h.w.trace(h.id, "power lost")
	h.disk = h.disk.Crash(h.w.rng)
	names, sectors := h.disk.Lost()
	h.w.Faults["directory entry lost"] += names
	h.w.Faults["unsynced sector lost"] += sectors
}

// closeDir releases the lock of the data directory.
func (h *host) closeDir() {
	h.failOnError("release the lock of the data directory", h.dir.Close())
	h.dir = nil
}

// failOnError fails the run after an error that no simulated fault can cause.
func (h *host) failOnError(what string, err error) {
	if err != nil {
		h.w.fail("member %d: %s: %w", h.id, what, err)
	}
}
