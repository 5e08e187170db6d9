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
	"raftsman.dev/node/version"
)

// Config configures a Replica. Log and Store must be open, and Restored is the log's content at startup.
type Config struct {
	Core     raft.Config
	Log      *wal.Log
	Store    *kv.Store
	Restored raft.Restored
	Env      Env
	Tuning   Tuning
	// UnixTime returns the time for command.Command.Time, as clustertime.Clock.Unix does. Any goroutine may call it.
	UnixTime func() (seconds int64, isConfirmed bool)
}

// Tuning holds the settings that affect performance and timeouts, but never the data.
type Tuning struct {
	// RequestTicks is the timeout for a proposal or a barrier (a linearizable read). The default is 70.
	RequestTicks uint64
	// RetryTicks is how long a read round waits for an answer before it is retried. The default is 20.
	RetryTicks uint64
	// MaxProposals and MaxProposalBytes limit the proposals that are waiting on this member. Further proposals are
	// rejected as busy. MaxProposals must not exceed kv.MaxInFlight. The defaults are 8192 and 64 MiB.
	MaxProposals     int
	MaxProposalBytes int
	// MaxApplyBacklogBytes limits the committed entries that the store has not applied yet. Above the limit, this
	// member accepts no further entries (see raft.Core.Backlogged). The default is 64 MiB.
	MaxApplyBacklogBytes int
	// KeepEntries is the number of applied entries that the log retains even if no follower is known to need them. The
	// log is compacted when it has twice as many, or earlier if it exceeds ordinarySegments. The default is 10000.
	KeepEntries uint64
	// KeepSegments limits the number of log segments that are retained for followers that lag, are down, or are
	// receiving a snapshot. Beyond the limit, such a follower may need a snapshot, or a second snapshot. If the store
	// is larger, its size is the limit instead. The default is 32, which is 2 GiB.
	KeepSegments int
	// SnapshotTicks is how long the log is retained for a peer after its snapshot stream has ended or failed. The
	// default is 3000.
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

// Replica connects one member's Raft core to its log and its store. It has a single owner, which calls its methods from
// one goroutine. The exceptions are Register, Writer and Applier, as documented on those methods.
//
// The owner passes inputs to the replica, and then calls Pump, which takes the core's output and hands it out: log
// batches to the Writer, committed entries to the Applier, and messages to the Env. The results come back through
// HandleWritten and HandleApplied.
type Replica struct {
	core        *raft.Core
	coreCfg     raft.Config
	log         *wal.Log
	env         Env
	tuning      Tuning
	unixTime    func() (seconds int64, isConfirmed bool)
	proposals   *proposalTracker
	writer      Writer
	applier     Applier
	reads       readRounds
	batcher     proposalBatcher
	revocations revocations // the leases that unapplied entries revoke
	// clusterSpace is the cluster's disk space state. Client goroutines read it too.
	clusterSpace atomic.Pointer[raft.Space]
	space        raft.Space // the state of this member's own disk

	now        uint64 // ticks since the start
	resendAt   uint64 // the tick at which all unanswered requests are resent
	applied    raft.Index
	lastStatus raft.BasicStatus // as of the last call of observe

	changes               map[uint64]chan<- ChangeOutcome // membership changes and transfers, by ref
	nextRef               uint64
	received              *receivedSnapshot
	storeBytes            int64 // the size of the store on disk
	logRoom               int   // how many log segments the disk has room for
	compacting            bool
	pendingCompaction     *pendingCompaction
	snapshotPeers         map[raft.MemberID]*snapshotPeer
	queued                uint64     // the newest batch that was passed to the Writer
	written               uint64     // the newest batch that the Writer has made durable
	repaired              uint64     // the newest batch that repairs unreadable entries
	lastCompactionAttempt raft.Index // the applied index at the last attempt to compact the log
}

// receivedSnapshot is a snapshot that was received completely and durably, but that the store has not switched to yet.
type receivedSnapshot struct {
	image     *kv.Import
	start     raft.LogStart
	done      chan<- error
	switching bool        // the core has decided to install it, and the Applier is switching the store
	keepLog   bool        // the log continues after the snapshot
	held      []heldBatch // batches that must wait until the store has switched
}

// heldBatch is a log batch together with the messages that may be sent only after it is durable.
type heldBatch struct {
	batch   raft.Batch
	delayed []raft.Message
}

// ChangeOutcome is the answer to a membership change or a leadership transfer. Err is nil if the operation has started.
type ChangeOutcome struct {
	At  raft.Position
	Err error
}

// New creates a replica from the state on disk. It first reconciles the log and the store:
//
//   - If the process died after switching to a snapshot but before resetting the log, the store is ahead of the log.
//     The log is then reset to the store's position.
//   - If the store is empty and the log was compacted, the store is rebuilt from a peer's snapshot.
//   - Any other store that ends before its log begins is damaged, and the error matches kv.ErrCorrupt.
//
// Other errors come from the log, from raft.New, or from an invalid Tuning.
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

	proposals := newProposalTracker(
		cfg.Core.ID, cfg.Core.Incarnation, cfg.Tuning.MaxProposals, cfg.Tuning.MaxProposalBytes)
	r := &Replica{
		core:          core,
		coreCfg:       cfg.Core,
		log:           cfg.Log,
		env:           cfg.Env,
		tuning:        cfg.Tuning,
		unixTime:      cfg.UnixTime,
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

// reconcile makes the log and the store consistent at startup, as described for New.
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

	// The store is ahead of the log, or has a different term at its position. Reset the log to that position.
	start, err := LogStartOf(applied)
	if err != nil {
		return found, err
	}
	if found.Hard.Term < at.Term {
		// The store switched to a snapshot from a later term, and the process died before that term was durable in the
		// log. This member cannot have voted in that term, because a vote is durable before it is sent. If the terms
		// are equal, the vote must be kept, or the member could vote twice.
		found.Hard = raft.HardState{Term: at.Term}
	}

	if err := log.Append([]raft.Batch{{Seq: 1, LogStart: &start, Hard: &found.Hard}}); err != nil {
		return found, fmt.Errorf("restart the log at the store's position %v: %w", at, err)
	}
	found.LogStart, found.Entries = start, nil
	return found, nil
}

// StoreBehindLog returns the error for a store that ends before its log begins, which means that the entries in between
// are lost. The error matches kv.ErrCorrupt.
func StoreBehindLog(start raft.LogStart, applied kv.Applied) error {
	return fmt.Errorf(
		"the log begins after %v, but the store ends at %d@%d: it is damaged or belongs to another member: %w",
		start.Position, applied.Index, applied.Term, kv.ErrCorrupt)
}

// LogStartOf returns the LogStart for a log that begins where the store ends. It also describes a snapshot of that
// store. The error matches raft.ErrMalformed if the store's membership cannot be decoded.
func LogStartOf(applied kv.Applied) (raft.LogStart, error) {
	at := raft.Position{Index: raft.Index(applied.Index), Term: raft.Term(applied.Term)}
	membership, err := raft.DecodeMembership(applied.Membership)
	if err != nil {
		return raft.LogStart{}, fmt.Errorf("membership at the store's applied position %v: %w", at, err)
	}
	return raft.LogStart{Position: at, Config: raft.Index(applied.ConfigIndex), Membership: membership}, nil
}

// Writer returns the worker that writes the log. It runs on its own goroutine.
func (r *Replica) Writer() *Writer { return &r.writer }

// Applier returns the worker that writes the store. It runs on its own goroutine.
func (r *Replica) Applier() *Applier { return &r.applier }

// Register assigns an ID to a command and starts tracking it. The owner must then pass the proposal to Propose.
// Register is safe for concurrent use. The error matches ErrBusy, ErrNoSpace, ErrStopped or kv.ErrMalformed, and always
// means that the command had no effect.
func (r *Replica) Register(cmd command.Command, now uint64) (*Proposal, error) {
	kind := raft.Proposal{Grows: cmd.NeedsSpace(), Repairs: r.applier.store.Repairs(&cmd)}
	space := r.clusterSpace.Load()
	if !space.Accepts(kind) {
		return nil, outcome.ErrNoSpace // the leader would reject it
	}

	cmd.Version = max(cmd.Version, r.applier.store.Version())
	cmd.Time = r.timeFor(cmd.Version)
	return r.proposals.register(cmd, kind, space.Prefers(kind), now+r.tuning.RequestTicks)
}

// timeFor returns the time for a command of the given version. Earlier versions cannot record that a time is unknown,
// so the best estimate does less harm there.
func (r *Replica) timeFor(v version.Version) int64 {
	seconds, isConfirmed := r.unixTime()
	if !isConfirmed && v >= version.ConfirmedTimes {
		return 0
	}
	return seconds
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

// reportBacklog tells the core whether too many entries are waiting to be applied. Call it before every call that can
// add entries to the core's log, and after every iteration of the Applier.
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
		r.reads.abandon(r.now, 0) // retries all read rounds in flight, whatever their age
	}
	r.reads.tick(r.now, r.tuning.RetryTicks, r.lastStatus.Leader != 0)
	r.propose(r.proposals.due(r.now, resendAll))
	r.batcher.ticked = true
}

// Now returns the number of ticks so far, for Register.
func (r *Replica) Now() uint64 { return r.now }

// Fetched reports the result of Env.Fetch. See raft.Core.Fetched.
func (r *Replica) Fetched(f raft.Fetch, s raft.Span) { r.core.Fetched(f, s) }

// oneFullTick is the number of Tick calls after which at least one whole tick has passed. It is 2 because the first
// call may come immediately.
const oneFullTick = 2

// Connected reports a new connection to the given incarnation of a peer. Requests to the leader may have been lost with
// the previous connection. They are resent after one full tick, which gives the leader time to reconnect for its
// replies.
func (r *Replica) Connected(peer raft.MemberID, incarnation raft.Incarnation) {
	r.core.RecordIncarnation(peer, incarnation)
	if peer == r.lastStatus.Leader {
		r.resendAt = r.now + oneFullTick
	}
}

// Accepted reports a new connection from a peer. The leader's replies to read requests may have been lost with the
// previous connection, for example after this process was paused. The reads are therefore retried at the next tick.
func (r *Replica) Accepted(peer raft.MemberID) {
	if peer == r.lastStatus.Leader {
		r.reads.abandon(r.now, 0)
	}
}

// Unreachable reports that messages to a peer were lost.
func (r *Replica) Unreachable(peer raft.MemberID) { r.core.Unreachable(peer) }

// PeerStopped reports that a peer's process seems to have exited. See raft.Core.PeerStopped.
func (r *Replica) PeerStopped(peer raft.MemberID) { r.core.PeerStopped(peer) }

// ReportDelay reports how much this member would delay writes if it were the leader. See raft.Core.ReportDelay.
func (r *Replica) ReportDelay(ticks int) { r.core.ReportDelay(ticks) }

// Answer answers another member's question. See raft.Core.Answer.
func (r *Replica) Answer(from raft.MemberID, q raft.Question) raft.Answer {
	return r.core.Answer(from, q)
}

// ClearDivergence records that a quorum has confirmed that this member's state matches theirs.
func (r *Replica) ClearDivergence() { r.core.ClearDivergence() }

// Change requests a membership change. The outcome reports whether the change has started.
func (r *Replica) Change(c raft.Change, done chan<- ChangeOutcome) {
	r.core.ChangeMembership(r.registerChange(done), c)
}

// Transfer requests a leadership transfer. The outcome reports whether the transfer has started.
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

	// The core requires a snapshot to be the only input between two calls of Take, but the owner may already have
	// passed other inputs. Pump them out first.
	r.Pump()
	r.received = &receivedSnapshot{image: image, start: start, done: done}
	r.core.SnapshotReceived(from, start)
	r.Pump()
}

// HandleWritten handles the result of one Writer iteration.
func (r *Replica) HandleWritten(w WriteResult) {
	if w.Seq != 0 {
		// Only w.Seq is durable, not r.queued: more batches may have been queued during the fsync.
		r.written = w.Seq
		r.core.Persisted(w.Seq)
		r.startPendingCompaction()
	}
}

// HandleApplied handles the result of one Applier iteration.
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

// Bootstrap creates a new cluster with this member as its only voter. It writes the first log entry before it returns.
// This is the only place where the owner waits for the disk, which is acceptable because it has nothing else to do yet.
// The error matches ErrNotEmpty or comes from the log.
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

// Applied returns the store's applied index, as last reported to HandleApplied.
func (r *Replica) Applied() raft.Index { return r.applied }

// Status returns the core's complete status.
func (r *Replica) Status() raft.Status { return r.core.Status() }

// PendingProposals returns the number of proposals that have no outcome yet.
func (r *Replica) PendingProposals() int { return r.proposals.count() }

// Stop fails all waiting proposals, barriers and changes with ErrStopped, as well as future proposals and barriers. A
// snapshot that is being installed gets no answer. The owner may continue to call all methods.
func (r *Replica) Stop() {
	r.proposals.stop()
	r.reads.stop()
	for ref, done := range r.changes {
		done <- ChangeOutcome{Err: outcome.ErrStopped}
		delete(r.changes, ref)
	}
}
