package raft

import "testing"

// A progress is the leader's record of one peer. In probe mode the leader sends one append at a time, to find the end
// of the peer's log. In stream mode it pipelines appends, within a window that is limited in messages and in bytes.

// TestProgressWindow moves one peer through all replication modes. The window holds three appends or ten bytes. Each
// step continues from the state that the previous step has left.
func TestProgressWindow(t *testing.T) {
	cfg := &Config{MaxInflightMessages: 3, MaxInflightBytes: 10}
	p := &progress{id: 2}

	checkProbeSendsOneAppend(t, p, cfg)
	checkOnlyNewAcksRaiseMatch(t, p)
	checkStreamFillsWindow(t, p, cfg)
	checkAcksMakeRoom(t, p, cfg)
	checkLargeAppendFillsWindow(t, p, cfg)
	checkProbeEmptiesWindow(t, p)

	p.mode = ModeSnapshot
	requireEqual(t, "paused during a snapshot", p.isPaused(cfg), true)
}

// entriesFrom returns consecutive entries, starting at the given index, with the given payload sizes.
func entriesFrom(from Index, sizes ...int) []Entry {
	var entries []Entry
	for i, n := range sizes {
		entries = append(entries, Entry{Index: from + Index(i), Payload: make([]byte, n)})
	}
	return entries
}

func checkProbeSendsOneAppend(t *testing.T, p *progress, cfg *Config) {
	p.becomeProbe(5)
	requireEqual(t, "mode of a new probe", p.mode, ModeProbe)
	requireEqual(t, "next of a new probe", p.next, 5)
	requireEqual(t, "paused before the probe is sent", p.isPaused(cfg), false)

	p.sent(entriesFrom(5, 1))
	requireEqual(t, "paused after the probe is sent", p.isPaused(cfg), true)
	requireEqual(t, "next after the probe is sent", p.next, 5)
	requireSlice(t, "in-flight appends while probing", p.inflight)
}

func checkOnlyNewAcksRaiseMatch(t *testing.T, p *progress) {
	requireEqual(t, "acked(4)", p.acked(4), true)
	requireEqual(t, "match after acked(4)", p.match, 4)
	requireEqual(t, "next after acked(4)", p.next, 5)
	requireEqual(t, "duplicate acked(4)", p.acked(4), false)
	requireEqual(t, "late acked(3)", p.acked(3), false)
	requireEqual(t, "match after a late ack", p.match, 4)
}

// checkStreamFillsWindow leaves three appends in flight: entries 5 and 6, entry 7, and entry 8. An inflightAppend is
// written as {last index, bytes}.
func checkStreamFillsWindow(t *testing.T, p *progress, cfg *Config) {
	p.becomeStream()
	requireEqual(t, "mode of a new stream", p.mode, ModeStream)
	requireEqual(t, "next of a new stream", p.next, 5)
	requireEqual(t, "probeSent of a new stream", p.probeSent, false)
	requireEqual(t, "paused in a new stream", p.isPaused(cfg), false)

	// An empty append takes no room in the window.
	p.sent(nil)
	requireSlice(t, "in-flight appends after an empty append", p.inflight)
	requireEqual(t, "next after an empty append", p.next, 5)

	// Two appends with 5 and 4 bytes stay below both limits.
	p.sent(entriesFrom(5, 2, 3))
	p.sent(entriesFrom(7, 4))
	requireEqual(t, "next after two appends", p.next, 8)
	requireEqual(t, "in-flight bytes after two appends", p.inflightBytes, 9)
	requireSlice(t, "in-flight appends", p.inflight, inflightAppend{6, 5}, inflightAppend{7, 4})
	requireEqual(t, "paused after two appends", p.isPaused(cfg), false)

	p.sent(entriesFrom(8, 1)) // reaches both limits
	requireEqual(t, "in-flight bytes after three appends", p.inflightBytes, 10)
	requireEqual(t, "paused after three appends", p.isPaused(cfg), true)
}

func checkAcksMakeRoom(t *testing.T, p *progress, cfg *Config) {
	p.acked(5) // index 5 is in the middle of the first append, which stays in flight
	requireEqual(t, "in-flight appends after acked(5)", len(p.inflight), 3)
	requireEqual(t, "match after acked(5)", p.match, 5)
	requireEqual(t, "next after acked(5)", p.next, 9)

	// An ack for the end of the first append makes room, which the next append uses up.
	p.acked(6)
	requireSlice(t, "in-flight appends after acked(6)", p.inflight, inflightAppend{7, 4}, inflightAppend{8, 1})
	requireEqual(t, "in-flight bytes after acked(6)", p.inflightBytes, 5)
	requireEqual(t, "paused after acked(6)", p.isPaused(cfg), false)

	p.sent(entriesFrom(9, 5))
	requireEqual(t, "in-flight appends after refilling the window", len(p.inflight), 3)
	requireEqual(t, "paused after refilling the window", p.isPaused(cfg), true)

	p.acked(20) // the peer has more entries than were sent
	requireEqual(t, "match after acked(20)", p.match, 20)
	requireEqual(t, "next after acked(20)", p.next, 21)
	requireSlice(t, "in-flight appends after acked(20)", p.inflight)
	requireEqual(t, "in-flight bytes after acked(20)", p.inflightBytes, 0)
}

func checkLargeAppendFillsWindow(t *testing.T, p *progress, cfg *Config) {
	p.sent(entriesFrom(21, 10))
	requireEqual(t, "paused after one append that reaches the byte limit", p.isPaused(cfg), true)
}

func checkProbeEmptiesWindow(t *testing.T, p *progress) {
	p.becomeProbe(3) // next must not go below match+1
	requireEqual(t, "next after becomeProbe(3)", p.next, 21)
	requireEqual(t, "probeSent after becomeProbe", p.probeSent, false)
	requireEqual(t, "fetching after becomeProbe", p.fetching, false)
	requireSlice(t, "in-flight appends after becomeProbe", p.inflight)
	requireEqual(t, "in-flight bytes after becomeProbe", p.inflightBytes, 0)
}

// TestPeerStaysAliveForTwoPeriods checks that a peer counts as alive in the CheckQuorum period in which it replied, and
// in the following period.
func TestPeerStaysAliveForTwoPeriods(t *testing.T) {
	for _, c := range []struct{ active, activeBefore, want bool }{
		{false, false, false},
		{true, false, true},
		{false, true, true},
		{true, true, true},
	} {
		if got := (&progress{active: c.active, activeBefore: c.activeBefore}).alive(); got != c.want {
			t.Errorf("active = %v, activeBefore = %v: alive = %v, want %v", c.active, c.activeBefore, got, c.want)
		}
	}
}
