package replica

import (
	"fmt"
	"slices"
	"testing"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/kv"
)

// A follower forwards its clients' commands to the leader, and the network may deliver such a message twice. The log
// then contains the command twice, and the store must recognize the second copy by its ID. The tests run a simulated
// cluster (world_test.go) of the members 1 to 3, in which id%3+1 is the member after id.

// checkDuplicateIsIgnored delivers m, a duplicate of the forwarded put of the key "once", to the leader. It checks that
// the duplicate is appended to the log, because the test would prove nothing otherwise, and that it has no effect on
// any store.
func (w *world) checkDuplicateIsIgnored(m raft.Message, to *host) {
	w.t.Helper()
	w.settleAndCheckEqual()
	last, revision := to.replica.BasicStatus().Last, to.store.Revision()

	// The Raft core drops messages from earlier incarnations and from the member itself. Duplicate detection must not
	// rely on that, so give the message a sender that the core accepts.
	from := w.hosts[to.id%3+1]
	m.From = from.id
	m.FromIncarnation = from.incarnation
	m.To = to.id
	m.ToIncarnation = to.incarnation
	to.replica.Receive([]raft.Message{m})
	to.replica.Pump()
	if got := to.replica.BasicStatus().Last; got != last+1 {
		w.t.Fatalf("member %d: last log index after the duplicate = %d, want %d", to.id, got, last+1)
	}

	w.settleAndCheckEqual()
	for _, id := range w.ids {
		h := w.hosts[id]
		if value, version := h.value("once"); value != "v" || version != 1 {
			w.t.Fatalf("member %d: value = %q in version %d, want \"v\" in version 1", id, value, version)
		}
		if got := h.store.Revision(); got != revision {
			w.t.Fatalf("member %d: revision after the duplicate = %d, want it to stay %d", id, got, revision)
		}
	}
}

// waitForLeader waits until a member other than not is the leader. If not is 0, any leader will do.
func (w *world) waitForLeader(not raft.MemberID) *host {
	w.t.Helper()
	w.until("another leader", func() bool {
		l := w.leader()
		return l != nil && l.id != not
	})
	return w.leader()
}

// writeMany performs enough writes on h to make it compact its log, given a small KeepEntries.
func (w *world) writeMany(h *host) {
	w.t.Helper()
	for i := range 60 {
		p, err := h.put(fmt.Sprint("fill", i), "x")
		h.must(err)
		if o := w.outcome(p); o.Err != nil {
			w.t.Fatal(o.Err)
		}
	}
}

// A duplicate of a forwarded command has no effect on the leader that applied the original, on the next leader, on a
// leader that knows the original only from a snapshot, and after a restart of all members.
func TestForwardedCommandIsAppliedOnce(t *testing.T) {
	for seed := range uint64(4) {
		w := newCluster(t, seed, 3, Tuning{KeepEntries: 8})
		first := w.leader()

		// Capture the Forward message of a follower's put, and replay it to the same leader.
		origin := w.hosts[first.id%3+1]
		p, err := origin.put("once", "v")
		origin.must(err)
		at := slices.IndexFunc(w.inflight, func(m raft.Message) bool {
			_, ok := m.Body.(raft.Forward)
			return ok && m.From == origin.id
		})
		if at < 0 {
			t.Fatalf("seed %d: no Forward message is in flight, want one from member %d", seed, origin.id)
		}
		copied := w.inflight[at]
		if o := w.outcome(p); o.Err != nil || o.Result.Duplicate {
			t.Fatalf("seed %d: outcome of the original = %+v, want success and no duplicate", seed, o)
		}
		w.checkDuplicateIsIgnored(copied, first)

		// Replay it to the next leader. Meanwhile the first leader misses entries that the others compact, so that it
		// needs a snapshot, which the step after this one relies on.
		w.partitioned[first.id] = true
		second := w.waitForLeader(first.id)
		w.writeMany(second)
		clear(w.partitioned)
		w.settleAndCheckEqual()
		second = w.waitForLeader(0)
		if second.id == first.id {
			t.Fatalf("seed %d: member %d is the leader again, want another member", seed, first.id)
		}
		if first.installed == 0 {
			t.Fatalf("seed %d: member %d installed no snapshot, want at least one", seed, first.id)
		}
		w.checkDuplicateIsIgnored(copied, second)

		// Replay it to the first leader again, whose store now comes from that snapshot.
		done := make(chan ChangeOutcome, 1)
		second.replica.Transfer(first.id, done)
		second.replica.Pump()
		w.until("the member with the snapshot leads", func() bool { return w.leader() == first && w.settled() })
		w.checkDuplicateIsIgnored(copied, first)

		// Replay it after a restart of all members.
		for _, id := range w.ids {
			w.hosts[id].crash()
		}
		for _, id := range w.ids {
			w.hosts[id].start()
		}
		w.settleAndCheckEqual()
		w.checkDuplicateIsIgnored(copied, w.waitForLeader(0))
	}
}

// New fails if MaxProposals is larger than the store's window for detecting duplicates.
func TestWindowLimitsProposals(t *testing.T) {
	w := newWorld(t, 1, Tuning{})
	h := w.add(1)

	cfg := Config{
		Core:   h.replica.coreCfg,
		Log:    h.wal,
		Store:  h.store,
		Env:    h,
		Tuning: Tuning{MaxProposals: kv.MaxInFlight + 1},
	}

	if _, err := New(cfg); err == nil {
		t.Fatal("New with MaxProposals above kv.MaxInFlight succeeded, want an error")
	}

	cfg.Tuning.MaxProposals--
	if _, err := New(cfg); err != nil {
		t.Fatal(err)
	}
}
