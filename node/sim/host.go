package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/clustertime"
	"raftsman.dev/node/replication/replica"
	"raftsman.dev/node/replication/snapshot"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/replication/transport"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/lease"
)

// host is the simulated machine of one member. It consists of a disk (the embedded volume), which survives a power
// loss, and a process (the embedded process and the fields before it), which does not. All hosts run on one goroutine
// in virtual time, as events that the World schedules. World.fail records a failure of the run, and then returns
// normally.
type host struct {
	w           *World
	id          raft.MemberID
	name        string
	incarnation raft.Incarnation
	salt        uint64 // salt of the write-ahead log
	volume
	// alteration is a change that the simulator has made to the store behind the member's back, so that it diverges.
	alteration alteration
	// harmlessDamage is set if the log has damage without consequences. Further damage could then remove the only
	// remaining evidence of a write.
	harmlessDamage bool
	diskFault      diskFault // the disk's current fault
	olderVolume    *volume   // an older copy of the volume, for simulating a rollback
	// peerHistory holds everything that this host has learned about the other members, across process restarts. In
	// contrast, process.peers holds only what the running process has learned.
	peerHistory     map[raft.MemberID]transport.PeerRecord
	storeCorrupt    bool        // the simulator has corrupted the store
	corruptionKnown bool        // the corruption will be detected at the next start
	rebuilding      bool        // an empty store has replaced the damaged store, and is waiting for a snapshot
	checked         memberState // what the checkers have observed of this member
	// joined is set once the member has definitely joined the cluster.
	joined bool
	// upgraded is set if the host runs the next release.
	upgraded  bool
	wallClock wallClock

	// The remaining fields describe the running process, and are only valid while it is up.
	runID   int // changes with every start and crash, so that events from an earlier run are dropped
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
	pausedUntil int64    // virtual time at which a pause ends
	results     []func() // results of the log writer and the applier that the replica has not received yet
	deferred    []func() // events that became due during the pause
	diskDelay   int64    // extra delay for each disk operation
	lag         int64    // extra delay for everything that the process does
	clock       clock
	stopped     bool // a crash point was hit in the middle of a step: drop side effects until pump calls crash
	killed      bool // the process dies without a power loss, so unsynced writes survive
	writing     bool // a run of the log writer is scheduled
	writes      int  // number of log writer runs
	applying    bool // a run of the applier is scheduled

	clusterTime *clustertime.Clock
	clockVoters []raft.MemberID // the voters that clusterTime knows

	incoming       *snapshotTransfer                   // the snapshot being received
	transfers      map[raft.MemberID]*snapshotTransfer // outgoing snapshots
	leases         *lease.Manager
	watchers       *watchers
	sender         *snapshot.Sender
	receiver       *snapshot.Receiver
	throttle       *snapshot.Throttle
	sent           sent
	waitsForSpace  bool // the store is waiting for disk space
	unflushed      int  // number of applier runs since the store started waiting
	logFull        bool // the log found no space for a segment
	space          raft.Space
	diverged       bool // the store's state differs from the majority's
	damageDetected bool // the process has detected damage in its store
	// peers is what this process has learned about the other members since it started.
	peers         map[raft.MemberID]peerRecord
	readRevisions map[string]int64 // the newest revision of each key that a read has returned
}

// errPower is the injected error for a write that is interrupted by a power loss.
var errPower = errors.New("power is lost here")

// addHost starts a new host with an empty disk and a generated name.
func (w *World) addHost() *host { return w.addNamed(fmt.Sprint("m", len(w.hosts)+1)) }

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

// member returns the raft.Member under which the host is added to the cluster.
func (h *host) member() raft.Member { return raft.Member{ID: h.id, Name: h.name} }

// start starts the process from the data on its disk.
func (h *host) start() {
	if !h.openDataDir() {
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

	// The simulator has injected damage that should have prevented this start.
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
	h.later(h.w.between(0, tick), h.measureClocks)
	h.proposeLeaseDecisions()
	h.measureSpace()
}

// newReplica creates the replica.
func (h *host) newReplica(restored raft.Restored) error {
	h.clusterTime = clustertime.New(h.id, h.readClocks)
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
		UnixTime: h.unixTime,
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
	h.MembershipChanged(r.Status().Membership)
	if err := h.checkRollback(restored); err != nil {
		h.replica = nil
		return err
	}

	return nil
}

// segmentBytes is the size of a log segment. It is small, so that a run has many segments.
const segmentBytes = 8 << 10

// keepBytes limits the entries that are loaded into memory when the log is opened. It is small, so that a starting
// member must read most entries back from disk to apply them.
const keepBytes = 256

// openDataDir resets the process state, opens the data directory, and reads the member's ID and incarnation. It returns
// false if the start has failed.
func (h *host) openDataDir() bool {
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

// inThisRun wraps do so that it does nothing if the process has exited or restarted in the meantime.
func (h *host) inThisRun(do func()) func() {
	runID := h.runID
	return func() {
		if h.runID == runID && h.up() {
			do()
		}
	}
}

// later runs do after a delay, unless the process has exited by then. If the process is paused, do runs when it
// resumes.
func (h *host) later(delay int64, do func()) {
	h.w.after(delay+h.lag, h.inThisRun(func() {
		if !h.deferIfPaused(do) {
			do()
		}
	}))
}

// stepLater is like later, but also lets the replica process the input that do has delivered.
func (h *host) stepLater(delay int64, do func()) {
	h.later(delay, func() {
		do()
		h.endStep()
	})
}

// endStep runs the replica after an input. It sometimes waits a moment so that more inputs can arrive first, because
// package runner also batches inputs.
func (h *host) endStep() {
	if h.stopped || h.w.noFaults || !h.w.chance(h.w.plan.Batching) {
		h.pump()
		return
	}
	h.w.checker.check(h)
	h.later(h.w.between(0, millisecond), h.pump)
}

// maybeInject is like World.maybeInject, but counts the fault under name, and drops it if the process has exited first.
func (h *host) maybeInject(perMillion int, within int64, name string, inject func()) {
	h.w.maybeInject(perMillion, within, h.inThisRun(func() {
		h.w.count(name)
		inject()
	}))
}

// deferIfPaused reports whether the process is paused. If so, it queues do to run when the process resumes.
func (h *host) deferIfPaused(do func()) bool {
	if h.w.now >= h.pausedUntil {
		return false
	}
	h.deferred = append(h.deferred, do)
	return true
}

// pump lets the replica carry out the work that its inputs have caused, and checks its state. If the replica hit a
// crash point (see maybeCrash), pump ends the process.
func (h *host) pump() {
	h.replica.Pump()
	h.w.checker.check(h)
	if h.stopped {
		h.crash()
	}
}

// crash ends the process. By default it simulates a power loss, in which each unsynced write is kept or lost at random.
// If h.killed is set, all writes are kept and the peers are notified. crash may also schedule an immediate restart.
// Otherwise the host stays down until the recurring "restart" event or the recovery phase starts it.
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

	// Copy the store's data before closing the store, which would flush writes that the crash must lose.
	stores := h.crashBackends(h.w)
	_ = h.sender.Close() // errors from a dead process are irrelevant
	h.backend().Set()
	h.closeWatchers()
	err := h.store.Close()
	if !h.damageDetected {
		h.failOnError("close the store", err)
	}

	h.store, h.backends = nil, stores
	h.saveVolume()
	if h.w.noFaults || h.w.rng.IntN(3) == 0 { // restarting before the peers notice is the harder case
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

// powerOff reduces the disk to the data that survives a power loss. If the process was only killed, everything
// survives.
func (h *host) powerOff() {
	h.closeDir()
	if h.killed {
		h.w.count("process killed")
		h.w.trace(h.id, "killed")
		return
	}

	h.w.count("crash")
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

// failOnError fails the run if err is not nil. It is for operations that no simulated fault can affect.
func (h *host) failOnError(what string, err error) {
	if err != nil {
		h.w.fail("member %d: %s: %w", h.id, what, err)
	}
}
