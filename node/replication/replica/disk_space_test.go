package replica

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/command"
)

// A disk that is filling up is first "low" on space and then "out" of space. The tests set that state with ReportSpace,
// on members of a simulated cluster (world_test.go). Pump makes a replica act on its input. The log's segments have 16
// KiB.

// remove proposes a transaction on h that deletes the given keys.
func (h *host) remove(keys ...string) (*Proposal, error) {
	var deletes []command.Op
	for _, key := range keys {
		deletes = append(deletes, command.Op{Delete: &command.DeleteRequest{Key: []byte(key)}})
	}

	p, err := h.replica.Register(command.Command{Txn: command.Txn{Success: deletes}}, h.replica.Now())
	if err == nil {
		h.replica.Propose([]*Proposal{p})
		h.replica.Pump()
	}
	return p, err
}

// While the leader is low on space, puts are rejected on every member: by the member itself if it already knows the
// state, and otherwise by the leader. Deletes are accepted, and puts are accepted again once there is space.
func TestNoSpaceIsReported(t *testing.T) {
	w := newCluster(t, 5, 3, Tuning{})
	l := w.leader()
	other := w.followers()[0]

	p, err := l.put("k", "v")
	l.must(err)
	w.outcome(p)

	// The follower has not learned the state yet, so it forwards the put and the leader rejects it. The error also
	// matches ErrUnknown, because the network could have delivered a second copy of the put.
	l.replica.ReportSpace(raft.Space{Low: true})
	l.replica.Pump()
	p, err = other.put("k", "sent on")
	other.must(err)
	if o := w.outcome(p); !errors.Is(o.Err, outcome.ErrNoSpace) || !errors.Is(o.Err, outcome.ErrUnknown) {
		t.Errorf("outcome of a forwarded put = %+v, want both ErrNoSpace and ErrUnknown", o)
	}

	// Once a member knows the state, it rejects puts itself. It still accepts deletes.
	for _, id := range w.ids {
		h := w.hosts[id]
		w.until(fmt.Sprint("member ", id, " knows of low space"), func() bool {
			return h.replica.BasicStatus().Space.Low
		})
		if _, err := h.put("k", "w"); !errors.Is(err, outcome.ErrNoSpace) {
			t.Errorf("put on member %d: error = %v, want ErrNoSpace", id, err)
		}
		p, err := h.remove("k")
		h.must(err)
		if o := w.outcome(p); o.Err != nil {
			t.Errorf("delete on member %d: error = %v, want nil", id, o.Err)
		}
	}

	// The leader has space again.
	l.replica.ReportSpace(raft.Space{})
	l.replica.Pump()
	w.until("space everywhere", func() bool { return !other.replica.BasicStatus().Space.Low })
	p, err = other.put("k", "again")
	other.must(err)
	if o := w.outcome(p); o.Err != nil {
		t.Errorf("put once there is space: error = %v, want nil", o.Err)
	}

	w.settleAndCheckEqual()
}

// While the disk is low on space, the log keeps only two segments, regardless of how few entries they hold. While it is
// out of space, the log keeps one segment.
func TestLowSpaceCompactsLog(t *testing.T) {
	w, h := singleMember(t, 6, Tuning{KeepEntries: 1000})

	// Fill more than two segments, with too few entries for an ordinary compaction.
	for i := range 300 {
		p, err := h.put("k", fmt.Sprint(i))
		h.must(err)
		w.outcome(p)
	}

	if first := h.replica.BasicStatus().First; first != 1 {
		t.Fatalf("first log index = %d before space is low, want 1", first)
	}

	h.replica.ReportSpace(raft.Space{Low: true})
	h.replica.Pump()
	w.until("the log has two segments", func() bool { return h.replica.log.Stats().Segments == 2 })

	h.replica.ReportSpace(raft.Space{Out: true})
	h.replica.Pump()
	w.until("the log has one segment", func() bool { return h.replica.log.Stats().Segments == 1 })

	// Each of these deletes has 64 KiB, and so takes a segment of its own.
	h.replica.ReportSpace(raft.Space{Low: true})
	h.replica.Pump()
	for range 10 {
		p, err := h.remove(slices.Repeat([]string{strings.Repeat("k", 8<<10)}, 8)...)
		h.must(err)
		w.outcome(p)
	}
	w.until("the log is compacted after large entries", func() bool { return h.replica.log.Stats().Segments <= 2 })
}

// If the log has no space, the writer keeps the batches in order and writes them once there is space.
func TestWriterRetriesAfterNoSpace(t *testing.T) {
	w, h := singleMember(t, 7, Tuning{})

	// Make the disk full, and write until the current segment is full too. The test runs the Writer by hand.
	h.log.SetSize(1)
	var last *Proposal
	for i := 0; ; i++ {
		p, err := h.put("k", fmt.Sprint("value ", i))
		h.must(err)
		last = p
		_, err = h.replica.Writer().Run()
		if errors.Is(err, wal.ErrNoSpace) {
			break
		}
		h.must(err)
		if i > 2000 {
			t.Fatal("2000 writes succeeded on a full disk, want ErrNoSpace")
		}
	}

	// A second write queues up behind the one that did not fit.
	more, err := h.put("k", "last word")
	h.must(err)
	if _, err := h.replica.Writer().Run(); !errors.Is(err, wal.ErrNoSpace) {
		t.Errorf("second Run on a full disk: error = %v, want ErrNoSpace", err)
	}

	// Remove the size limit, and let the simulation run the Writer again. The second write must be applied last.
	h.log.SetSize(0)
	h.writing = true
	for _, p := range []*Proposal{last, more} {
		if o := w.outcome(p); o.Err != nil {
			t.Errorf("put once there is space: error = %v, want nil", o.Err)
		}
	}

	if got, _ := h.value("k"); got != "last word" {
		t.Errorf("value = %q, want \"last word\"", got)
	}
}

// A follower that is low on space keeps the entries that another follower lacks, because as the next leader it could
// not send that member a snapshot. It compacts its log once the other follower has caught up.
func TestLowSpaceKeepsLogForOthers(t *testing.T) {
	w := newCluster(t, 5, 3, Tuning{KeepEntries: 1000})
	l := w.leader()
	followers := w.followers()

	// The follower out is out of space, so it stops accepting entries. It falls behind by fewer than reserveSegments.
	low, out := followers[0].replica, followers[1].replica
	out.ReportSpace(raft.Space{Out: true})
	out.Pump()
	for low.log.Stats().Segments < 6 {
		p, err := l.put("k", "value")
		l.must(err)
		w.outcome(p)
	}

	// The follower low would now shrink its log to two segments, if out did not need them.
	low.ReportSpace(raft.Space{Low: true})
	low.Pump()
	later := low.Now() + 5
	w.until("some heartbeats", func() bool { return low.Now() > later })
	if first, last := low.BasicStatus().First, out.BasicStatus().Last; first > last+1 {
		t.Fatalf("first log index = %d, want at most %d, the next entry that the other follower needs", first, last+1)
	}

	// out gets space and catches up.
	out.ReportSpace(raft.Space{})
	w.until("the log is compacted", func() bool {
		low.ReportSpace(raft.Space{Low: true}) // as the runner does after each measurement
		return low.log.Stats().Segments <= 2
	})
}
