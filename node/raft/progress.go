package raft

// Mode is the leader's replication state for one peer, like StateProbe, StateReplicate and StateSnapshot in etcd.
//
// A new leader does not know up to which index a peer's log agrees with its own, and everything that it streams from a
// wrong index is rejected. The leader therefore probes first. The transitions are:
//
//	probe          -> stream      the peer acknowledges an append
//	stream         -> probe       the peer rejects an append, is unreachable or has restarted
//	probe, stream  -> snapshot    the entries that the peer needs are compacted
//	snapshot       -> probe       the transfer of the snapshot has ended
//	snapshot       -> stream      an ack shows that the peer needs no compacted entry
type Mode uint8

const (
	// ModeProbe sends one append at a time until the logs are known to agree.
	ModeProbe Mode = iota
	// ModeStream sends appends without waiting for acks, within the limits on in-flight appends.
	ModeStream
	// ModeSnapshot waits for a snapshot to reach the peer.
	ModeSnapshot
)

// String returns the name of the mode, as shown in the member status.
func (m Mode) String() string { return [...]string{"probe", "stream", "snapshot"}[m] }

// progress is the leader's view of one other member.
//
// The peer has acknowledged all entries up to match. next is the leader's guess at the next entry to send, and is
// always greater than match. Only match counts toward a commit, so a wrong guess costs only extra messages.
type progress struct {
	id             MemberID
	match, next    Index
	mode           Mode
	active         bool   // the peer has replied since the last CheckQuorum
	activeBefore   bool   // the peer replied in the CheckQuorum period before that
	probeSent      bool   // in ModeProbe: an append was sent and is not answered yet
	fetching       bool   // entries for the peer are being read from disk
	transferFailed bool   // a leadership transfer to the peer was aborted
	sentCommit     Index  // the last commit index sent to the peer
	readAck        uint64 // the newest read round that the peer has answered
	space          Space  // free space on the peer's disk, as last reported
	spaceReported  bool   // the peer has reported its free space in this term
	delay          int    // the peer's last reported delay; see placement.go
	advantage      int    // how much faster than the leader the peer has been; see compareDelays

	divergence       Divergence       // set if the peer's store has diverged in its current run
	matchAtHeartbeat Index            // match at the last heartbeat tick
	inflight         []inflightAppend // in index order; used only in ModeStream
	inflightBytes    int
}

// inflightAppend is one append that is not acknowledged yet: its last index and its payload in bytes.
type inflightAppend struct {
	last  Index
	bytes int
}

// differs reports whether the peer's state was found to differ from the majority's.
func (p *progress) differs() bool { return p.divergence.Index != 0 }

// ready reports whether the peer is alive and has reported its free space in this term. Without that report, a peer
// with a full disk would look like a good target for a leadership transfer.
func (p *progress) ready() bool { return p.spaceReported && p.alive() }

// alive reports whether the peer has replied in the current or the previous CheckQuorum period. If only the current
// period counted, all peers would appear to be down right after each check.
func (p *progress) alive() bool { return p.active || p.activeBefore }

// replicating reports whether the peer is alive, has acknowledged an append from this leader, and has not been reported
// unreachable since. Unlike alive, it becomes false as soon as the peer's process exits, and it starts out false on a
// new leader.
func (p *progress) replicating() bool { return p.alive() && p.mode == ModeStream }

func (p *progress) becomeProbe(next Index) {
	p.mode, p.next = ModeProbe, max(next, p.match+1)
	p.probeSent, p.fetching = false, false
	p.inflight, p.inflightBytes = p.inflight[:0], 0
}

// reset forgets what the peer has acknowledged and reported, because the peer has restarted. The next probe starts at
// the current p.next.
func (p *progress) reset() {
	p.match = 0
	p.matchAtHeartbeat = 0
	p.sentCommit = 0
	p.transferFailed = false
	p.divergence = Divergence{}
	if p.mode != ModeSnapshot {
		p.becomeProbe(p.next)
	}
}

func (p *progress) becomeStream() {
	p.mode, p.next = ModeStream, p.match+1
	p.probeSent = false
	p.inflight, p.inflightBytes = p.inflight[:0], 0
}

// sent records an append that was sent.
func (p *progress) sent(entries []Entry) {
	if p.mode == ModeProbe {
		p.probeSent = true
		return
	}
	if n := len(entries); n > 0 {
		bytes := PayloadBytes(entries)
		// Pipelining (thesis §10.2.2): assume that the append arrives. If not, the peer rejects the next append.
		p.next = entries[n-1].Index + 1
		p.inflight = append(p.inflight, inflightAppend{p.next - 1, bytes})
		p.inflightBytes += bytes
	}
}

// acked records that the peer holds all entries up to match. It reports whether p.match has advanced.
func (p *progress) acked(match Index) bool {
	n := 0
	for n < len(p.inflight) && p.inflight[n].last <= match {
		p.inflightBytes -= p.inflight[n].bytes
		n++
	}

	p.inflight = append(p.inflight[:0], p.inflight[n:]...)
	p.next = max(p.next, match+1)
	// Acks may be duplicated or reordered, so a late ack must not lower p.match.
	if match <= p.match {
		return false
	}

	p.match = match
	return true
}

// isPaused reports whether nothing more may be sent before the next ack.
func (p *progress) isPaused(cfg *Config) bool {
	switch p.mode {
	case ModeProbe:
		return p.probeSent
	case ModeStream:
		return len(p.inflight) >= cfg.MaxInflightMessages || p.inflightBytes >= cfg.MaxInflightBytes
	}
	return true
}
