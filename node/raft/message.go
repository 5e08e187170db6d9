package raft

// Message is a message from one member to another: its body, and the envelope that all kinds share.
type Message struct {
	From, To MemberID
	// FromIncarnation is the sender's incarnation. ToIncarnation is the incarnation of the receiver that the message is meant for: the last
	// incarnation that the sender knows, or 0 for any. A ReadReply names the incarnation that has asked. A receiver drops a
	// message that is meant for another incarnation.
	//
	// The numbers of campaigns, read rounds and refs start again in each incarnation. Without ToIncarnation, a late answer to a read
	// from before a restart could grant a new read with the same ref, at an outdated index.
	FromIncarnation, ToIncarnation Incarnation
	Term                           Term // of the sender; the request and the grant of a pre-vote name a future term
	Body                           Body
}

// Body is one of the message bodies below. Package transport sends their fields in the order of their declaration, so
// that order is frozen, also in the structs that they contain. A new field goes at the end.
type Body interface{ body() }

// VoteRequest requests a vote or, with Pre, a pre-vote (thesis §3.4, §9.6). Transfer is set in a campaign that was
// started by TimeoutNow: members grant their vote even if they have a leader (thesis §3.10, §4.2.3). Campaign is copied
// into the reply. A member never uses the same number twice in one incarnation.
type VoteRequest struct {
	Pre, Transfer bool
	Campaign      uint64
	Last          Position
}

// VoteReply answers a VoteRequest.
type VoteReply struct {
	Pre, Granted bool
	Campaign     uint64
}

// Append replicates the entries after Prev and carries the commit index (thesis §3.5). Without entries it only tests
// whether the receiver holds Prev.
type Append struct {
	Prev    Position
	Commit  Index
	Entries []Entry
}

// AppendReply acknowledges that everything up to Match is durable on the sender, or rejects the append. Then Match is
// the Prev.Index that did not match, and Hint is the last position at which the two logs may agree. It skips whole
// terms.
type AppendReply struct {
	Match    Index
	Rejected bool
	Hint     Position
}

// Heartbeat keeps followers from campaigning and carries the commit index. Read is the newest read round that an answer
// confirms, or 0. Space says which commands of clients the leader accepts. StateHash is the state checksum that the
// leader compares with the checksums of its peers. If Diverged is set, the receiver's state differs at StateHash, which
// then has the majority's checksum. Replicated is Core.Replicated, and Compacted is Core.CompactedByLeader. A NoReply
// heartbeat carries only Commit and Space, and a receiver in the same term does not answer it.
type Heartbeat struct {
	Commit     Index
	Read       uint64
	Space      Space
	StateHash  StateHash
	Diverged   bool
	NoReply    bool
	Replicated Index
	Compacted  Index
}

// HeartbeatReply copies Read from the heartbeat. It reports the free space of the sender's disk, and the sender's own
// state checksum at the index of the heartbeat's StateHash, if it has one. Delay is for how many ticks the sender
// would delay writes as the leader (placement.go).
type HeartbeatReply struct {
	Read      uint64
	Space     Space
	StateHash StateHash
	Delay     int
}

// TimeoutNow makes a voter campaign at once (thesis §3.10).
type TimeoutNow struct{}

// Forward passes proposals of a follower's clients to the leader.
type Forward struct {
	Proposals []Proposal
}

// ForwardRefused lists the forwarded proposals that the receiver did not accept. They may be retried.
type ForwardRefused struct {
	Refs   []uint64
	Reason Refusal
}

// ReadRequest requests a read index from the leader for the clients of a follower. Ref is chosen by the follower, which
// never uses the same number twice in one incarnation.
type ReadRequest struct {
	Ref uint64
}

// ReadReply answers a ReadRequest with the read index, or with the Reason of the refusal.
type ReadReply struct {
	Ref    uint64
	Index  Index
	Reason Refusal
}

// NotMember says that the receiver is not in the leader's committed membership. Config is the index of that membership.
// The leader sends it when it commits a removal, and in reply to every later message of the removed member.
type NotMember struct {
	Config Index
}

// RepairRequest requests the entries of a range, some of which the sender's disk has lost. Any member answers it.
type RepairRequest struct {
	From, To Index
}

// RepairReply returns the entries of the range that its sender holds undamaged, each with its own checksum. Some may be
// missing. First is the first index of the sender's log: earlier entries are only available as a snapshot.
type RepairReply struct {
	First   Index
	Entries []Entry
}

// SnapshotRequest requests a snapshot of the receiver's state at Min or later, from any member. Committed is a position
// that is known to be committed, at Min if possible. While no leader can be elected, only this shows the receiver that
// it may apply entries up to there.
type SnapshotRequest struct {
	Min       Index
	Committed Position
}

// Proposal is a command that is to be appended to the log. Ref is chosen by the proposing member and identifies the
// proposal in a refusal. The payload is opaque. Grows is set if the command can make the data grow: it is then refused
// while disk space is low. Repairs is set if the command may use the last disk space; Grows is not set then.
type Proposal struct {
	Ref     uint64
	Grows   bool
	Repairs bool
	Payload []byte
}

func (VoteRequest) body()     {}
func (VoteReply) body()       {}
func (Append) body()          {}
func (AppendReply) body()     {}
func (Heartbeat) body()       {}
func (HeartbeatReply) body()  {}
func (TimeoutNow) body()      {}
func (Forward) body()         {}
func (ForwardRefused) body()  {}
func (ReadRequest) body()     {}
func (ReadReply) body()       {}
func (NotMember) body()       {}
func (RepairRequest) body()   {}
func (RepairReply) body()     {}
func (SnapshotRequest) body() {}

// Refusal is the reason why a request was refused. The refused copy of it has no effect, now or later.
type Refusal uint8

const (
	// NotRefused is the zero value: not refused.
	NotRefused Refusal = iota
	// RefusedNoLeader: no leader is known, or the request reached a member that does not lead.
	RefusedNoLeader
	// RefusedBusy: the limit on uncommitted or unapplied bytes is reached. Retry later.
	RefusedBusy
	// RefusedTransferring: leadership is being transferred. Retry at the new leader.
	RefusedTransferring
	// RefusedStaleConfig: the change was planned on another configuration index.
	RefusedStaleConfig
	// RefusedInFlight: another membership change is in progress, or the no-op of this term is not committed yet.
	RefusedInFlight
	// RefusedUnknownMember: the change or transfer names a member that does not exist or has the wrong suffrage.
	RefusedUnknownMember
	// RefusedExists: a member to be added exists already.
	RefusedExists
	// RefusedLagging: a learner to be promoted has not caught up.
	RefusedLagging
	// RefusedInvalid: the change is empty, contradicts itself, or would leave no voter; or a proposal is too large.
	RefusedInvalid
	// RefusedNoSpace: the disks of the leader, or of too many voters, have too little free space.
	RefusedNoSpace
	// RefusedNoQuorum: the active voters would not be a quorum after the membership change. It is never sent to a peer.
	RefusedNoQuorum
)

// Refused answers a local request that was refused. Forwarded is set if another member refused it. This is about one
// copy of the forwarded message only, and the network may have duplicated it.
type Refused struct {
	Ref       uint64
	Reason    Refusal
	Forwarded bool
}

// Accepted reports that a membership change or a transfer has begun. At is the entry that begins the change; it is zero
// for a transfer.
type Accepted struct {
	Ref uint64
	At  Position
}

// ReadGrant answers a Read. The read may be served once everything up to Index is applied.
type ReadGrant struct {
	Ref   uint64
	Index Index
}

// Fetch requests entries from the log: from index From on, at least one, and at most MaxBytes of payload. They are for
// a peer that needs entries which are no longer in memory or, with Repair, for one that has lost them. If To is this
// member itself, they are to be applied.
type Fetch struct {
	To       MemberID
	From     Index
	MaxBytes int
	Repair   bool
}

// Install makes the store switch to a received snapshot. After that the log restarts there (a Batch has the same
// LogStart). If KeepLog is set, the log continues after the snapshot instead. It is then compacted there once every
// batch handed out so far is durable.
type Install struct {
	LogStart LogStart
	KeepLog  bool
}

// Output is the work that is to be done now. The zero Output means that there is none. The caller must not block on any
// of the effects. Replica.Pump in package replica starts them, and explains their order.
//
// MessagesAfterPersist also wait for all earlier batches, even if Persist is empty: the ack of a repeated append adds
// no entry, but the entries that it covers may still be on their way to the disk.
type Output struct {
	Persist              Batch     // to the log writer, which answers with Persisted
	Messages             []Message // may be sent before Persist is durable
	MessagesAfterPersist []Message // to be sent only after Persist is durable
	Install              *Install  // switch the store to the received snapshot before Persist and Commit
	Commit               []Entry   // apply in order, exactly once; durable in this member's own log
	Reads                []ReadGrant
	Accepted             []Accepted
	Refused              []Refused
	Fetches              []Fetch    // read from the log, answer with Fetched
	Snapshots            []MemberID // start a snapshot stream to each, answer with SnapshotSent
	// A peer reports that this member was removed from the cluster, or it led its own removal.
	Removed bool
	Events  []Event // state changes, for logs, metrics and golden tests
}

// Event is a change of the core's state. String returns one line of stable text.
type Event interface{ String() string }

// CarriesData reports whether a message is of a kind that holds entries or proposals. A transport must not let other
// messages wait behind these, and should deliver these in the order in which they were sent. A heartbeat behind
// megabytes of entries would arrive after the election timeout, and an append that overtakes its predecessor is
// rejected.
func (m *Message) CarriesData() bool {
	switch m.Body.(type) {
	case Append, Forward, RepairReply:
		return true
	}
	return false
}
