package replica

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	pebblefs "github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// world is a deterministic test cluster of replicas with real logs and real stores on in-memory disks. It has no
// goroutines and no clock. A replica only requests background work, such as writing its log, and the world performs
// that work step by step inside until. The seed decides which member runs next and the order in which messages are
// delivered. After each input, the world calls Replica.Pump, which makes the replica act on that input.
//
// Each test injects its own faults. Testing with random faults is done in package sim.
type world struct {
	t           *testing.T
	rng         *rand.Rand
	seed        uint64
	hosts       map[raft.MemberID]*host
	ids         []raft.MemberID
	inflight    []raft.Message         // sent, but not delivered yet
	partitioned map[raft.MemberID]bool // these members receive and send nothing
	tuning      Tuning
}

// host is one member of a world, and implements its replica's Env. Its disks survive a crash, and the other state does
// not.
type host struct {
	w           *world
	id          raft.MemberID
	incarnation raft.Incarnation
	log         *vfstest.Mem    // the log's disk
	disk        *pebblefs.MemFS // the store's disk

	replica *Replica // nil while the member is down
	wal     *wal.Log
	store   *kv.Store

	// The background work that the replica has requested, and that step performs.
	writing     bool            // the Writer has batches to write
	applying    bool            // the Applier has entries to apply
	fetches     []raft.Fetch    // reads of old log entries for a follower
	snapshots   []raft.MemberID // the peers that need a snapshot
	compactions []raft.LogStart

	applierHangs bool         // set by a test to keep the Applier from running
	installed    int          // the number of snapshots that the member has installed
	events       []raft.Event // all events from the Raft core
}

func newWorld(t *testing.T, seed uint64, tuning Tuning) *world {
	tuning.RequestTicks, tuning.RetryTicks = 60, 20
	return &world{
		t:           t,
		seed:        seed,
		rng:         rand.New(rand.NewPCG(seed, 7)),
		hosts:       map[raft.MemberID]*host{},
		partitioned: map[raft.MemberID]bool{},
		tuning:      tuning,
	}
}

// add starts an empty member.
func (w *world) add(id raft.MemberID) *host {
	h := &host{w: w, id: id, log: vfstest.NewMem(), disk: pebblefs.NewCrashableMem()}
	w.hosts[id], w.ids = h, append(w.ids, id)
	h.start()
	return h
}

// start opens the member's disks and creates its replica, with a new incarnation.
func (h *host) start() {
	h.w.t.Helper()
	h.incarnation++
	var restored raft.Restored
	var err error

	h.store, err = kv.Open("store", kv.Options{
		FS:              h.disk,
		MemTableBytes:   256 << 10,
		BlockCacheBytes: 1 << 20,
		CacheSlots:      64,
	})
	if err != nil {
		h.w.t.Fatalf("seed %d: member %d: %v", h.w.seed, h.id, err)
	}

	if h.wal, restored, err = wal.Open(h.log, "log", h.walOptions()); err != nil {
		h.w.t.Fatalf("seed %d: member %d: %v", h.w.seed, h.id, err)
	}

	h.fetches = nil
	h.snapshots = nil
	h.compactions = nil
	h.writing = false
	h.applying = false

	h.replica, err = New(Config{
		Core: raft.Config{
			ID:             h.id,
			Incarnation:    h.incarnation,
			ElectionTicks:  10,
			HeartbeatTicks: 2,
			CaughtUpLag:    8,
			Rand:           rand.New(rand.NewPCG(h.w.seed, uint64(h.id)<<8|uint64(h.incarnation))),
		},
		Log:      h.wal,
		Store:    h.store,
		Restored: restored,
		Env:      h,
		Tuning:   h.w.tuning,
		UnixTime: func() (int64, bool) { return 1, true },
	})
	if err != nil {
		h.w.t.Fatalf("seed %d: member %d: %v", h.w.seed, h.id, err)
	}

	h.replica.Pump()
}

// crash simulates a power failure: unsynced data is kept or lost at random.
func (h *host) crash() {
	h.replica.Stop()
	h.log = h.log.Crash(h.w.rng)
	old := h.disk
	h.disk = old.CrashClone(pebblefs.CrashCloneCfg{})
	if err := h.store.Close(); err != nil {
		h.w.t.Fatalf("seed %d: member %d: close: %v", h.w.seed, h.id, err)
	}
	h.replica = nil
}

func (h *host) up() bool { return h.replica != nil }

// Send and the following methods implement Env.
func (h *host) Send(msgs []raft.Message) {
	h.w.inflight = append(h.w.inflight, msgs...)
}

func (h *host) WriterReady()                        { h.writing = true }
func (h *host) ApplierReady()                       { h.applying = true }
func (h *host) Fetch(f raft.Fetch)                  { h.fetches = append(h.fetches, f) }
func (h *host) SendSnapshot(to raft.MemberID)       { h.snapshots = append(h.snapshots, to) }
func (h *host) CompactLog(start raft.LogStart)      { h.compactions = append(h.compactions, start) }
func (h *host) MembershipChanged(m raft.Membership) {}
func (h *host) Removed()                            {}

func (h *host) Events(events []raft.Event) {
	if len(events) == 0 {
		h.w.t.Fatalf("seed %d: member %d: Events was called with an empty list", h.w.seed, h.id)
	}
	h.events = append(h.events, events...)
}

// step performs at most one piece of a member's background work: a Writer or Applier iteration, a log fetch, a log
// compaction, or a snapshot transfer.
func (h *host) step() {
	switch {
	case !h.up():
	case h.writing && h.w.rng.IntN(2) == 0:
		h.write()
	case h.applying && !h.applierHangs && h.w.rng.IntN(2) == 0:
		h.apply()
	case len(h.fetches) > 0:
		h.fetch()
	case len(h.compactions) > 0:
		h.runCompaction()
	case len(h.snapshots) > 0:
		h.snapshot()
	}
}

func (h *host) must(err error) {
	if err != nil {
		h.w.t.Fatalf("seed %d: member %d, incarnation %d: %v", h.w.seed, h.id, h.incarnation, err)
	}
}

func (h *host) write() {
	w, err := h.replica.Writer().Run()
	h.must(err)
	h.writing = false
	h.Send(w.MessagesAfterPersist)
	h.replica.HandleWritten(w)
	h.replica.Pump()
}

func (h *host) apply() {
	result, err := h.replica.Applier().Run()
	h.must(err)
	if result.Index == 0 {
		h.applying = false
		return
	}
	if result.Installed {
		h.installed++
	}

	h.replica.HandleApplied(result)
	h.replica.Pump()
}

func (h *host) fetch() {
	f := h.fetches[0]
	h.fetches = h.fetches[1:]
	span, err := h.wal.Read(f.From, f.MaxBytes)
	if err != nil {
		span = raft.Span{}
	}
	h.replica.Fetched(f, span)
	h.replica.Pump()
}

func (h *host) runCompaction() {
	start := h.compactions[0]
	h.compactions = h.compactions[1:]
	h.must(h.store.Flush())
	durable, err := h.store.DurableIndex()
	h.must(err)
	if durable < uint64(start.Position.Index) {
		h.w.t.Fatalf("seed %d: member %d: durable index after a flush = %d, want at least the compaction point %v",
			h.w.seed, h.id, durable, start.Position)
	}
	h.must(h.replica.LogCompacted(start, h.wal.Compact(start)))
	h.replica.Pump()
}

// snapshot performs the next requested snapshot transfer synchronously. The transfer fails if the peer is unreachable,
// and also at random.
func (h *host) snapshot() {
	to := h.snapshots[0]
	h.snapshots = h.snapshots[1:]
	at, ok := h.transferSnapshot(h.w.hosts[to])
	h.replica.SnapshotSent(to, at, ok)
	h.replica.Pump()
}

// transferSnapshot copies h's store to the member to, and runs that member's workers until it has installed the copy.
// It returns the snapshot's position and whether it was installed. One transfer in four fails at random.
func (h *host) transferSnapshot(to *host) (raft.Position, bool) {
	view := h.store.View()
	defer view.Close()

	start, err := LogStartOf(view.Applied())
	h.must(err)
	at := start.Position
	if !to.up() || h.w.partitioned[to.id] || h.w.partitioned[h.id] || h.w.rng.IntN(4) == 0 {
		return at, false
	}

	image, err := to.store.BeginImport()
	to.must(err)
	h.must(view.Export(image.Add))
	_, err = image.Finish()
	to.must(err)
	done := make(chan error, 1)
	to.replica.InstallSnapshot(h.id, start, image, done)
	to.replica.Pump()

	for range 1000 { // the sender of a snapshot waits for the receiver
		select {
		case err := <-done:
			return at, err == nil
		default:
			to.write()
			to.apply()
		}
	}

	h.w.t.Fatalf("seed %d: member %d never finished installing the snapshot from %d", h.w.seed, to.id, h.id)
	return at, false
}

// deliver delivers one of the 8 oldest messages. The message is lost if its receiver is down or either end is
// partitioned.
func (w *world) deliver() {
	if len(w.inflight) == 0 {
		return
	}

	i := w.rng.IntN(min(len(w.inflight), 8))
	m := w.inflight[i]
	w.inflight = slices.Delete(w.inflight, i, i+1)

	h := w.hosts[m.To]
	if h == nil || !h.up() || w.partitioned[m.To] || w.partitioned[m.From] {
		return
	}

	h.replica.Receive([]raft.Message{m})
	h.replica.Pump()
}

// iterate delivers some messages, lets every member take a step, and may tick one member.
func (w *world) iterate() {
	for range 4 + len(w.inflight)/2 {
		w.deliver()
	}
	for _, id := range w.ids {
		w.hosts[id].step()
	}
	h := w.hosts[w.ids[w.rng.IntN(len(w.ids))]]
	if h.up() && w.rng.IntN(2) == 0 {
		h.replica.Tick()
		h.replica.Pump()
	}
}

// until runs the world, without injecting faults, until the condition holds. what describes the condition.
func (w *world) until(what string, holds func() bool) {
	w.t.Helper()
	for range 200_000 {
		if holds() {
			return
		}
		w.iterate()
	}

	for _, id := range w.ids {
		if h := w.hosts[id]; h.up() {
			w.t.Logf("member %d: %+v", id, h.replica.Status())
		}
	}

	w.t.Fatalf("seed %d: timed out waiting for: %s", w.seed, what)
}

// leader returns the running leader with the highest term, or nil.
func (w *world) leader() *host {
	var best *host
	for _, id := range w.ids {
		if h := w.hosts[id]; h.up() && h.replica.BasicStatus().Role == raft.RoleLeader {
			if best == nil || h.replica.BasicStatus().Term > best.replica.BasicStatus().Term {
				best = h
			}
		}
	}
	return best
}

// newCluster bootstraps a cluster on member 1, adds members 2 to n as learners, and promotes them in one joint change.
func newCluster(t *testing.T, seed uint64, n int, tuning Tuning) *world {
	t.Helper()
	w := newWorld(t, seed, tuning)
	first := w.add(1)
	first.must(first.replica.Bootstrap(raft.Member{ID: 1, Name: "m1"}))
	first.replica.Pump()
	change := raft.Change{}

	for id := raft.MemberID(2); id <= raft.MemberID(n); id++ {
		w.add(id)
		change.AddLearners = append(change.AddLearners, raft.Member{ID: id, Name: fmt.Sprint("m", id)})
		change.Promote = append(change.Promote, id)
	}

	w.until("a first member that leads", func() bool { return w.leader() != nil })
	w.change(raft.Change{AddLearners: change.AddLearners})
	w.change(raft.Change{Promote: change.Promote})
	w.until("the membership", func() bool {
		s := first.replica.Status()
		return s.ConfigCommitted && !s.Membership.Joint() && w.settled()
	})
	return w
}

// change repeats a membership change until it is accepted.
func (w *world) change(c raft.Change) {
	w.t.Helper()
	var done chan ChangeOutcome
	w.until(fmt.Sprintf("change %+v", c), func() bool {
		if done == nil {
			if l := w.leader(); l != nil {
				done = make(chan ChangeOutcome, 1)
				l.replica.Change(c, done)
				l.replica.Pump()
			}
			return false
		}
		select {
		case o := <-done:
			done = nil
			return o.Err == nil
		default:
			return false
		}
	})
}

// settled reports whether every member is up and has applied the leader's whole log.
func (w *world) settled() bool {
	l := w.leader()
	if l == nil {
		return false
	}
	for _, id := range w.ids {
		if h := w.hosts[id]; !h.up() || h.store.Applied().Index < uint64(l.replica.BasicStatus().Last) {
			return false
		}
	}
	return true
}

// settleAndCheckEqual waits until the cluster has settled, and checks that all members have the same state hash.
func (w *world) settleAndCheckEqual() {
	w.t.Helper()
	w.until("all members settled", w.settled)
	var first uint64
	for i, id := range w.ids {
		hash, at, err := w.hosts[id].store.Hash(context.Background())
		w.hosts[id].must(err)
		if i == 0 {
			first = hash
		}
		if hash != first {
			w.t.Fatalf("seed %d: member %d: state hash = %x at %d, want member %d's hash %x",
				w.seed, id, hash, at, w.ids[0], first)
		}
	}
}

// put proposes one write on h.
func (h *host) put(key, value string) (*Proposal, error) {
	p, err := h.replica.Register(command.Command{
		Txn: command.Txn{Success: []command.Op{{Put: &command.PutRequest{Key: []byte(key), Value: []byte(value)}}}},
	}, h.replica.Now())
	if err == nil {
		h.replica.Propose([]*Proposal{p})
		h.replica.Pump()
	}
	return p, err
}

// value returns a key's value and version from h's local store.
func (h *host) value(key string) (string, int64) {
	res, err := h.store.Read(context.Background(), command.Txn{
		Success: []command.Op{{Range: &command.RangeRequest{Key: []byte(key)}}},
	})
	h.must(err)
	kvs := res.Responses[0].Range.KVs
	if len(kvs) == 0 {
		return "", 0
	}
	return string(kvs[0].Value), kvs[0].Version
}

// outcome waits for the outcome of a proposal.
func (w *world) outcome(p *Proposal) Outcome {
	w.t.Helper()
	var got *Outcome
	w.until("an outcome", func() bool {
		select {
		case o := <-p.Done():
			got = &o
		default:
		}
		return got != nil
	})
	return *got
}

const logSalt = 0x5a17

// walOptions returns the options for opening the log, including the position up to which the store covers it.
func (h *host) walOptions() wal.Options {
	o := wal.Options{Create: h.incarnation == 1, Salt: logSalt, SegmentBytes: 16 << 10, KeepBytes: 256}
	if applied := h.store.Applied(); applied.Index > 0 {
		start, err := LogStartOf(applied)
		h.must(err)
		o.Covered = start
	}
	return o
}

// followers returns all members but the leader.
func (w *world) followers() []*host {
	var all []*host
	for _, id := range w.ids {
		if w.hosts[id] != w.leader() {
			all = append(all, w.hosts[id])
		}
	}
	return all
}

// singleMember returns a single-member cluster.
func singleMember(t *testing.T, seed uint64, tuning Tuning) (*world, *host) {
	t.Helper()
	w := newWorld(t, seed, tuning)
	h := w.add(1)
	h.must(h.replica.Bootstrap(raft.Member{ID: 1, Name: "m1"}))
	h.replica.Pump()
	w.until("a first member that leads and has applied its first entry", func() bool {
		return w.leader() != nil && h.replica.applier.backlog() == 0
	})
	return w, h
}
