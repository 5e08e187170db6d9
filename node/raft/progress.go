package raft

// Mode is the way in which a leader replicates to one peer.
//
// A new leader does not know where a peer's log agrees with its own, and all that it streams from a wrong index is
// rejected. So it probes first:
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
	// ModeStream sends appends ahead of the acks, within the limits on appends in flight.
	ModeStream
	// ModeSnapshot waits for a snapshot to reach the peer.
	ModeSnapshot
)

// String returns the name of the mode, as in status.
func (m Mode) String() string { return [...]string{"probe", "stream", "snapshot"}[m] }

// progress is the leader's view of one other member.
//
// match is a fact: the peer has acknowledged everything up to it. next is a guess at what to send, and always above
// match. Only match counts for a commit, so a wrong guess costs nothing but messages.
type progress struct {
	id             MemberID
	match, next    Index
	mode           Mode
	active         bool  // has answered since the last CheckQuorum
	activeBefore   bool  // has answered in the period before that
	probeSent      bool  // probe: an append was sent and not answered
	fetching       bool  // entries for it are being read from the log
	transferFailed bool  // leadership was transferred to it, and it did not take over
	sentCommit     Index // commit index that was sent last
	readAck        uint64
	space          Space // free space of its disk, as last reported
	spaceReported  bool  // it has reported its space in this term
	delay          int   // as last reported, see placement.go
	advantage      int   // over this leader, see compareDelays

	divergence       Divergence       // where its state was found to differ, in its current incarnation
	matchAtHeartbeat Index            // match at the last heartbeat tick
	inflight         []inflightAppend // in order of index; stream only
	inflightBytes    int
}

// inflightAppend is one append that is not acknowledged yet: its last index and its payload in bytes.
type inflightAppend struct {
	last  Index
	bytes int
}

// differs reports whether the peer's state was found to differ from the majority's.
func (p *progress) differs() bool { return p.divergence.Index != 0 }

// ready reports whether the peer is alive and has reported its free space in this term. Before the first report, a peer
// with a full disk would look like a good target for a transfer.
func (p *progress) ready() bool { return p.spaceReported && p.alive() }

// alive reports whether the peer has answered in the current or the last period of CheckQuorum. With active alone, all
// peers would seem to be down just after each check.
func (p *progress) alive() bool { return p.active || p.activeBefore }

// replicating reports whether the peer is alive, has acknowledged an append of this leader, and has not been reported
// unreachable since. Unlike alive, it ends as soon as the peer's process does, and a new leader does not assume it.
func (p *progress) replicating() bool { return p.alive() && p.mode == ModeStream }

func (p *progress) becomeProbe(next Index) {
	p.mode, p.next = ModeProbe, max(next, p.match+1)
	p.probeSent, p.fetching = false, false
	p.inflight, p.inflightBytes = p.inflight[:0], 0
}

// reset resets what the peer has acknowledged and reported, because it runs another incarnation. The next probe begins
// where the stream was.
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

// acked records that the peer holds everything up to match. It reports whether this is new.
func (p *progress) acked(match Index) bool {
	n := 0
	for n < len(p.inflight) && p.inflight[n].last <= match {
		p.inflightBytes -= p.inflight[n].bytes
		n++
	}

	p.inflight = append(p.inflight[:0], p.inflight[n:]...)
	p.next = max(p.next, match+1)
	// Acks may be duplicated or reordered, and a late ack takes nothing back.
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
