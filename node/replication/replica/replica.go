package replica

import (
	"cmp"
	"fmt"
	"math"
	"sync/atomic"

	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// Config configures a Replica. Log and Store are open, and Restored is what the log contained.
type Config struct {
	Core     raft.Config
	Log      *wal.Log
	Store    *kv.Store
	Restored raft.Restored
	Env      Env
	Tuning   Tuning
}

// Tuning holds the settings that change speed and timeouts, never data.
type Tuning struct {
	// RequestTicks is the timeout of a proposal or barrier. Default 70.
	RequestTicks uint64
	// RetryTicks is how long a read round may wait for an answer before it is sent again. Default 20.
	RetryTicks uint64
	// MaxProposals and MaxProposalBytes bound the proposals that wait on this member. More are refused as busy.
	// MaxProposals is at most kv.MaxInFlight. Defaults 8192 and 64 MiB.
	MaxProposals     int
	MaxProposalBytes int
	// MaxApplyBacklogBytes bounds the committed entries that the store has not applied. Beyond it this member takes no
	// further entries, see raft.Core.Backlogged. Default 64 MiB.
	MaxApplyBacklogBytes int
	// KeepEntries is how many applied entries the log keeps although no follower is known to need them. It is compacted
	// when it has twice as many, or earlier if it exceeds ordinarySegments. Default 10000.
	KeepEntries uint64
	// KeepSegments bounds the size of the log, in segments, that is kept for followers that lag, are down or receive a
	// snapshot. Beyond it they may need a snapshot, or a second snapshot. If the store is larger, its size is the
	// bound. Default 32, which is 2 GiB.
	KeepSegments int
	// SnapshotTicks is how long the log is kept for a peer after its snapshot stream has ended or failed. Default 3000.
	SnapshotTicks uint64
}

// Default sets all fields that are zero to their defaults.
func (t *Tuning) Default() {
	t.RequestTicks = cmp.Or(t.RequestTicks, 70)
	t.RetryTicks = cmp.Or(t.RetryTicks, 20)
	t.MaxProposals = cmp.Or(t.MaxProposals, 8192)
	t.MaxProposalBytes = cmp.Or(t.MaxProposalBytes, 64<<20)
	t.MaxApplyBacklogBytes = cmp.Or(t.MaxApplyBacklogBytes, 64<<20)
	t.KeepEntries = cmp.Or(t.KeepEntries, 10_000)
	t.KeepSegments = cmp.Or(t.KeepSegments, 32)
	t.SnapshotTicks = cmp.Or(t.SnapshotTicks, 3000)
}

// Replica connects one member's core with its log and its store. It has one owner, which calls its methods from one
// goroutine. Register, Writer and Applier are exceptions: see there.
type Replica struct {
	core        *raft.Core
	coreCfg     raft.Config
	log         *wal.Log
	env         Env
	tuning      Tuning
	proposals   *proposalTracker
	writer      Writer
	applier     Applier
	reads       readRounds
	batcher     proposalBatcher
	revocations revocations
	// The state of the cluster's free disk space, shared with the goroutines of clients.
	clusterSpace atomic.Pointer[raft.Space]
	space        raft.Space // of this member's own disk

	now        uint64 // ticks since the start
	resendAt   uint64 // tick at which all unanswered requests are sent again
	applied    raft.Index
	lastStatus raft.BasicStatus // as of the last call of observe

	changes               map[uint64]chan<- ChangeOutcome // membership changes and transfers, by ref
	nextRef               uint64
	received              *receivedSnapshot
	storeBytes            int64 // see ReportStoreSize
	logRoom               int   // see ReportLogRoom
	compacting            bool
	pendingCompaction     *pendingCompaction
	snapshotPeers         map[raft.MemberID]*snapshotPeer
	queued                uint64     // newest batch that was given to the Writer
	written               uint64     // newest batch that the Writer has made durable
	repaired              uint64     // newest batch that restores lost entries
	lastCompactionAttempt raft.Index // applied index at the last attempt to compact the log
}

// receivedSnapshot is a received snapshot, complete and durable, to which the store has not switched yet.
type receivedSnapshot struct {
	image     *kv.Import
	start     raft.LogStart
	done      chan<- error
	switching bool        // the core has decided to install it, and the Applier switches the store
	keepLog   bool        // the log continues after the snapshot
	held      []heldBatch // until the store has switched
}

// heldBatch is a batch for the log, with the messages that depend on it.
type heldBatch struct {
	batch   raft.Batch
	delayed []raft.Message
}

// ChangeOutcome is the answer to a membership change or a transfer. Err is nil once it has begun.
type ChangeOutcome struct {
	At  raft.Position
	Err error
}

// New creates a replica from the state of the disk. It reconciles log and store first. If the process died between
// switching to a snapshot and restarting the log, the store is ahead of the log, and the log is restarted at the
// store's position. If the store is empty and the log was compacted, the store is rebuilt from a peer's snapshot. Any
// other store that ends before its log begins is damaged, and New returns an error that matches kv.ErrCorrupt. Other
// errors come from the log, raft.New, or an invalid Tuning.
func New(cfg Config) (*Replica, error) {
	cfg.Tuning.Default()
	if cfg.Tuning.MaxProposals > kv.MaxInFlight {
		return nil, fmt.Errorf(
			"MaxProposals can be %d at most, not %d: the store could not detect duplicates among more",
			kv.MaxInFlight, cfg.Tuning.MaxProposals)
	}

	restored, err := reconcile(cfg.Log, cfg.Restored, cfg.Store.Applied())
	if err != nil {
		return nil, err
	}

	core, err := raft.New(cfg.Core, restored)
	if err != nil {
		return nil, fmt.Errorf("start the core: %w", err)
	}

	proposals := newProposalTracker(cfg.Core.ID, cfg.Core.Incarnation, cfg.Tuning.MaxProposals, cfg.Tuning.MaxProposalBytes)
	r := &Replica{
		core:          core,
		coreCfg:       cfg.Core,
		log:           cfg.Log,
		env:           cfg.Env,
		tuning:        cfg.Tuning,
		proposals:     proposals,
		writer:        Writer{log: cfg.Log},
		applier:       Applier{store: cfg.Store, proposals: proposals},
		reads:         newReadRounds(),
		revocations:   revocations{byLease: map[int64]raft.Index{}},
		applied:       restored.Applied,
		changes:       map[uint64]chan<- ChangeOutcome{},
		snapshotPeers: map[raft.MemberID]*snapshotPeer{},
		nextRef:       firstChangeRef,
		logRoom:       math.MaxInt,
	}

	core.Applied(restored.Applied, stateHashes(cfg.Store), false)
	r.observe()
	return r, nil
}

// reconcile makes log and store consistent at start, as described at New.
func reconcile(log *wal.Log, found raft.Restored, applied kv.Applied) (raft.Restored, error) {
	at := raft.Position{Index: raft.Index(applied.Index), Term: raft.Term(applied.Term)}
	found.Applied = at.Index

	if at.Index == 0 {
		return found, nil // if the log was compacted, the core requests a snapshot from a peer
	}
	if at.Index < found.LogStart.Position.Index {
		return found, StoreBehindLog(found.LogStart, applied)
	}
	if found.Holds(at) {
		return found, nil
	}

	start, err := LogStartOf(applied)
	if err != nil {
		return found, err
	}
	if found.Hard.Term < at.Term {
		// The store switched to a snapshot of a later term, and the process died before that term was durable in the
		// log. This member has not voted in that term: a vote is durable before it is sent. If the terms are equal, the
		// vote must stay, or the member could vote twice.
		found.Hard = raft.HardState{Term: at.Term}
	}

	if err := log.Append([]raft.Batch{{Seq: 1, LogStart: &start, Hard: &found.Hard}}); err != nil {
		return found, fmt.Errorf("restart the log at the store's position %v: %w", at, err)
	}
	found.LogStart, found.Entries = start, nil
	return found, nil
}

// LogStartOf returns the start of a log that begins where the store ends. It is also the start of a snapshot of that
// store. The error matches raft.ErrMalformed if the store's membership does not decode.
func LogStartOf(applied kv.Applied) (raft.LogStart, error) {
	at := raft.Position{Index: raft.Index(applied.Index), Term: raft.Term(applied.Term)}
	membership, err := raft.DecodeMembership(applied.Membership)
	if err != nil {
		return raft.LogStart{}, fmt.Errorf("membership at the store's applied position %v: %w", at, err)
	}
	return raft.LogStart{Position: at, Config: raft.Index(applied.ConfigIndex), Membership: membership}, nil
}

// Writer returns the part that writes the log. It runs on a goroutine of its own.
func (r *Replica) Writer() *Writer { return &r.writer }

// Applier returns the part that writes the store. It runs on a goroutine of its own.
func (r *Replica) Applier() *Applier { return &r.applier }

// Register assigns an ID to a command and adds it to the waiting proposals. The owner then passes it to Propose. Safe
// for concurrent use. Errors: ErrBusy, ErrNoSpace, ErrStopped, or an error that matches kv.ErrMalformed; the command
// has no effect then.
func (r *Replica) Register(cmd command.Command, now uint64) (*Proposal, error) {
	kind := raft.Proposal{Grows: cmd.Grows(), Repairs: r.applier.store.Repairs(&cmd)}
	space := r.clusterSpace.Load()
	if !space.Accepts(kind) {
		return nil, outcome.ErrNoSpace // the leader would refuse it
	}

	cmd.Version = max(cmd.Version, r.applier.store.Version())
	return r.proposals.register(cmd, kind, space.Prefers(kind), now+r.tuning.RequestTicks)
}

// propose passes registered proposals to the core. It skips those that have timed out since they were registered.
func (r *Replica) propose(ps []*Proposal) {
	if len(ps) == 0 {
		return
	}

	ps = r.proposals.recordAttempt(ps)
	proposals := make([]raft.Proposal, 0, len(ps))
	for _, p := range ps {
		proposals = append(proposals, p.encoded)
	}

	if len(proposals) > 0 {
		r.reportBacklog()
		r.core.Propose(proposals)
	}
}

// reportBacklog precedes each call that can add entries to the core's log, and follows each iteration of the Applier.
func (r *Replica) reportBacklog() {
	r.core.Backlogged(r.applier.backlog() > r.tuning.MaxApplyBacklogBytes)
}

// Barrier requests a linearizable read. Barriers that arrive together share one round.
func (r *Replica) Barrier(bs []*Barrier) { r.reads.add(bs, r.now+r.tuning.RequestTicks) }

// Tick advances time by one tick, for the core and for all timeouts.
func (r *Replica) Tick() {
	r.now++
	r.core.Tick()

	resendAll := r.now == r.resendAt
	if resendAll {
		r.reads.abandon(r.now, 0)
	}
	r.reads.tick(r.now, r.tuning.RetryTicks, r.lastStatus.Leader != 0)
	r.propose(r.proposals.due(r.now, resendAll))
	r.batcher.ticked = true
}

// Now returns the number of ticks so far, for Register.
func (r *Replica) Now() uint64 { return r.now }

// Fetched reports the result of Env.Fetch: see raft.Core.Fetched.
func (r *Replica) Fetched(f raft.Fetch, s raft.Span) { r.core.Fetched(f, s) }

// oneFullTick is how many calls of Tick it takes until a whole tick has surely passed: the first may come at once.
const oneFullTick = 2

// Connected reports a new connection to a peer, and the incarnation that the peer runs. Requests to the leader may have been
// lost with the previous connection. They are sent again after one full tick, in which the leader can reconnect for its
// answers, too.
func (r *Replica) Connected(peer raft.MemberID, incarnation raft.Incarnation) {
	r.core.RecordIncarnation(peer, incarnation)
	if peer == r.lastStatus.Leader {
		r.resendAt = r.now + oneFullTick
	}
}

// Accepted reports a new connection from a peer. The leader's answers to reads may have been lost with the previous
// connection, as after a pause of this process. So the reads are requested again with the next tick.
func (r *Replica) Accepted(peer raft.MemberID) {
	if peer == r.lastStatus.Leader {
		r.reads.abandon(r.now, 0)
	}
}

// Unreachable reports that messages to a peer were lost.
func (r *Replica) Unreachable(peer raft.MemberID) { r.core.Unreachable(peer) }

// PeerStopped reports that the process of a peer seems to have ended: see raft.Core.PeerStopped.
func (r *Replica) PeerStopped(peer raft.MemberID) { r.core.PeerStopped(peer) }

// ReportDelay reports by how much this member would delay writes as the leader: see raft.Core.ReportDelay.
func (r *Replica) ReportDelay(ticks int) { r.core.ReportDelay(ticks) }

// Change requests a membership change. The outcome reports whether it has begun.
func (r *Replica) Change(c raft.Change, done chan<- ChangeOutcome) {
	r.core.ChangeMembership(r.registerChange(done), c)
}

// Transfer requests a leadership transfer. The outcome reports whether it has begun.
func (r *Replica) Transfer(to raft.MemberID, done chan<- ChangeOutcome) {
	r.core.Transfer(r.registerChange(done), to)
}

func (r *Replica) registerChange(done chan<- ChangeOutcome) uint64 {
	ref := r.nextRef
	r.nextRef++
	r.changes[ref] = done
	return ref
}

// InstallSnapshot offers a received snapshot to the core. done receives nil once the store has switched to it, or an
// error if it was not installed.
func (r *Replica) InstallSnapshot(from raft.MemberID, start raft.LogStart, image *kv.Import, done chan<- error) {
	if r.received != nil {
		image.Discard()
		done <- fmt.Errorf("another snapshot is being installed: %w", outcome.ErrBusy)
		return
	}

	// A snapshot must be the only input between two calls of Take, and the owner passes several inputs at a time.
	r.Pump()
	r.received = &receivedSnapshot{image: image, start: start, done: done}
	r.core.SnapshotReceived(from, start)
	r.Pump()
}

// HandleWritten handles the result of an iteration of the Writer.
func (r *Replica) HandleWritten(w WriteResult) {
	if w.Seq != 0 {
		// Only w.Seq is durable, not r.queued: more batches may have been queued during the fsync.
		r.written = w.Seq
		r.core.Persisted(w.Seq)
		r.startPendingCompaction()
	}
}

// HandleApplied handles the result of an iteration of the Applier.
func (r *Replica) HandleApplied(t ApplyResult) {
	r.applied = max(r.applied, t.Index)
	if t.Installed {
		r.installed()
	}
	r.core.Applied(t.Index, t.StateHashes, t.Installed)
	r.reportBacklog()
	r.reads.serve(r.applied)
	r.revocations.forget(r.applied)
	r.maybeCompactLog()
}

// Bootstrap bootstraps a new cluster with this member as its only voter. It writes the first entry to the log before it
// returns. Only here does the owner wait for the disk: it has nothing else to do at that time. Errors: an error that
// matches ErrNotEmpty, or the error of the log.
func (r *Replica) Bootstrap(self raft.Member) error {
	if s := r.core.Status(); s.Last != 0 || s.Term != 0 {
		return fmt.Errorf("bootstrap a cluster: the log ends at %d and the term is %d: %w", s.Last, s.Term, ErrNotEmpty)
	}

	batch := raft.BootstrapBatch(self)
	if err := r.log.Append([]raft.Batch{batch}); err != nil {
		return fmt.Errorf("write the first entry of the cluster to the log: %w", err)
	}

	core, err := raft.New(r.coreCfg, raft.Restored{Hard: *batch.Hard, Entries: batch.Entries})
	if err != nil {
		return fmt.Errorf("start the core of the new cluster: %w", err)
	}

	r.core = core
	r.observe()
	return nil
}

// BasicStatus returns the part of the core's status that is cheap to read.
func (r *Replica) BasicStatus() raft.BasicStatus { return r.core.BasicStatus() }

// Applied returns the applied index of the store, as last reported by HandleApplied.
func (r *Replica) Applied() raft.Index { return r.applied }

// Status returns the complete status of the core.
func (r *Replica) Status() raft.Status { return r.core.Status() }

// PendingProposals returns the number of proposals that have no outcome yet.
func (r *Replica) PendingProposals() int { return r.proposals.count() }

// Stop answers all waiting proposals, barriers and changes with ErrStopped, and later proposals and barriers, too. A
// snapshot that is being installed gets no answer. The owner may continue to call all methods.
func (r *Replica) Stop() {
	r.proposals.stop()
	r.reads.stop()
	for ref, done := range r.changes {
		done <- ChangeOutcome{Err: outcome.ErrStopped}
		delete(r.changes, ref)
	}
}
