package admin

// State describes a member's relationship to its cluster.
type State string

const (
	// StateUnjoined means that the member has an identity but no cluster. It is waiting to be bootstrapped or added.
	StateUnjoined State = "unjoined"
	// StateJoined means that the member belongs to a cluster.
	StateJoined State = "joined"
	// StateRemoved means that the member was removed from its cluster.
	StateRemoved State = "removed"
	// StateCorrupt means that the member's data cannot be trusted. The member serves only the admin port.
	StateCorrupt State = "corrupt"
	// StateCopied means that the data directory is a copy of another member's directory. The member serves only the
	// admin port and does not modify its data.
	StateCopied State = "copied"
)

// Role is a joined member's current Raft role.
type Role string

const (
	RoleLeader    Role = "leader"
	RoleFollower  Role = "follower"
	RoleCandidate Role = "candidate"
	RoleLearner   Role = "learner"
)

// Suffrage specifies whether a member votes in the Raft configuration.
type Suffrage string

const (
	SuffrageLearner  Suffrage = "learner"
	SuffrageVoter    Suffrage = "voter"
	SuffrageIncoming Suffrage = "incoming" // votes only in the new half of a joint configuration
	SuffrageOutgoing Suffrage = "outgoing" // votes only in the old half of a joint configuration
)

// Status is a member's report about itself. IDs have 16 hex digits, and "" means none. Indexes are Raft log indexes.
// The incarnation is a number that increases each time the member starts.
type Status struct {
	MemberID    string `json:"memberID"`
	ClusterID   string `json:"clusterID,omitempty"`
	Name        string `json:"name"`
	Version     string `json:"version"`
	Incarnation uint64 `json:"incarnation"`
	State       State  `json:"state"`
	// Problem explains in one sentence what is wrong and what to do. It is set if State is corrupt, copied or removed.
	// It is also set if the member has isolated itself, either because its committed entries conflict with another
	// member's entries, or because another cluster has replaced its cluster.
	Problem string `json:"problem,omitempty"`
	// Conversion is set only on a member that is converting etcd's data. It explains what the member is waiting for, or
	// why it refuses to convert the data.
	Conversion string `json:"conversion,omitempty"`
	// OtherClusters describes members of other clusters that answer at the addresses of this member's peers, or at the
	// addresses in its --initial-cluster.
	OtherClusters string `json:"otherClusters,omitempty"`

	// ClusterVersion is the release whose rules and formats the cluster uses, as of this member's applied index. It is
	// empty while the member's store is empty. It never decreases, so the highest value among all members is current.
	ClusterVersion string `json:"clusterVersion,omitempty"`
	// Supports is the range of cluster versions that this member's binary supports. It is set in every State.
	Supports VersionRange `json:"supports,omitzero"`

	Role    Role   `json:"role,omitempty"`
	Term    uint64 `json:"term,omitempty"`
	Leader  string `json:"leader,omitempty"`
	Commit  uint64 `json:"commit,omitempty"`
	Applied uint64 `json:"applied,omitempty"`
	// First and Last are the first and last indexes of this member's log.
	First uint64 `json:"first,omitempty"`
	Last  uint64 `json:"last,omitempty"`
	// LastTerm is the term of the entry at Last. Unlike Term, it does not increase while the member is partitioned.
	LastTerm uint64 `json:"lastTerm,omitempty"`
	// Revision is the store's revision.
	Revision int64 `json:"revision,omitempty"`
	// StoreBytes is the size of the data and its history, as stored.
	StoreBytes int64 `json:"storeBytes,omitempty"`
	// StateHash is a checksum of the store's logical state at HashIndex. Members with the same state have the same
	// hash. It is set only on request (GET /v1/status?hash=1).
	StateHash string `json:"stateHash,omitempty"`
	HashIndex uint64 `json:"hashIndex,omitempty"`
	// Open is set once the cluster is complete, and accepts clients unless it is a Standby. Ready is set if this member
	// is currently serving them, or would be after a promotion.
	Open  bool `json:"open"`
	Ready bool `json:"ready"`
	// Unhealthy is nil if a joined member is healthy.
	Unhealthy *Unhealthy `json:"unhealthy,omitempty"`
	// Quorate is set if a leader has just confirmed a linearizable read for this member. It is set only on request (GET
	// /v1/status?quorum=1), and only if the read completes within about an election.
	Quorate bool `json:"quorate,omitempty"`

	Membership *Membership `json:"membership,omitempty"`
	// Progress is the leader's view of the other members. It is nil unless this member is the leader.
	Progress []Progress `json:"progress,omitempty"`
	// Disconnected lists the IDs of the members to which this member has no connection. It can send them nothing, not
	// even a vote, because each member sends only on the connections that it has opened.
	Disconnected []string `json:"disconnected,omitempty"`
	// StepDowns counts how often this member has given up leadership since its process started. LastStepDown is the
	// most recent reason.
	StepDowns    uint64 `json:"stepDowns,omitempty"`
	LastStepDown string `json:"lastStepDown,omitempty"`
	// Disk is the disk space of the member's data directory.
	Disk *Disk `json:"disk,omitempty"`
	// NoSpace is set if the whole cluster rejects writes that grow the data, because the leader or too many members are
	// low on disk space.
	NoSpace bool `json:"noSpace,omitempty"`
	// Alarms lists the alarms that clients have activated: NOSPACE or CORRUPT. Either makes the whole cluster reject
	// writes.
	Alarms []string `json:"alarms,omitempty"`
	// Diverged is set if this member's state differs from the majority's, in which case it serves no clients. The
	// leader reports other diverged members in Progress.
	Diverged *Divergence `json:"diverged,omitempty"`
	// Attested is the newest index at which this leader has found a majority of the members in the same state.
	// Suspected is the newest index at which states differ and no majority agrees, so it is unknown which member is
	// wrong.
	Attested  uint64 `json:"attested,omitempty"`
	Suspected uint64 `json:"suspected,omitempty"`
	// Forwarded counts the proposals that this process has forwarded to a leader.
	Forwarded uint64 `json:"forwarded,omitempty"`
	// Snapshots counts the snapshots that this process has installed from a peer.
	Snapshots uint64 `json:"snapshots,omitempty"`
	// Lost counts the log entries whose content this member's disk has lost and no peer has restored yet. Repaired
	// counts those restored since the process started. A member with lost entries votes, but cannot become leader.
	Lost     uint64 `json:"lost,omitempty"`
	Repaired uint64 `json:"repaired,omitempty"`
	// Rebuilding is set if the store was lost and the member is waiting for a snapshot from a peer. The member still
	// votes and keeps its log, but otherwise counts as failed.
	Rebuilding bool `json:"rebuilding,omitempty"`
	// Damage is set if the store is damaged, and explains what to do if no other member has an intact store. Such a
	// member cannot send snapshots. Unless it is Rebuilding, it serves the data that it can still read.
	Damage string `json:"damage,omitempty"`
	// SnapshotStreams are the snapshots that are being sent to or from this member.
	SnapshotStreams []SnapshotStream `json:"snapshotStreams,omitempty"`

	// Clock is nil until the member has compared its clock with a majority of the voters' clocks.
	Clock *Clock `json:"clock,omitempty"`
	// TLS describes the member's certificates and its plain-text clients.
	TLS *TLS `json:"tls,omitempty"`
	// Access is nil if the member has no usable store.
	Access *AccessStatus `json:"access,omitempty"`
	// Archive is set on a leader that archives changes.
	Archive *Archive `json:"archive,omitempty"`
	// ArchiveEnd is set on a member that has an archive and no leader, once it has tried to read the archive.
	ArchiveEnd *ArchiveEnd `json:"archiveEnd,omitempty"`
	// Standby is set while the cluster is a standby. Promotion describes what became of its last promotion, if any.
	Standby   *Standby `json:"standby,omitempty"`
	Promotion string   `json:"promotion,omitempty"`
	// Migration is set while the cluster is a standby of a live cluster.
	Migration *Migration `json:"migration,omitempty"`
}

// Clock compares a member's wall clock with the clocks of the majority.
type Clock struct {
	// OffsetSeconds is how far the member's clock is ahead. It is negative if the clock is behind.
	OffsetSeconds float64 `json:"offsetSeconds"`
	// Problem explains what is wrong and what to do. It is set if the clocks differ by more than a second.
	Problem string `json:"problem,omitempty"`
}

// Direction is the direction of a snapshot transfer, as seen by the member that reports it.
type Direction string

const (
	Sending   Direction = "sending"
	Receiving Direction = "receiving"
)

// SnapshotStream describes a snapshot transfer, which may span several connections.
type SnapshotStream struct {
	Peer      string    `json:"peer"`
	Direction Direction `json:"direction"`
	// Index is the log index of the snapshot's state.
	Index  uint64 `json:"index"`
	Bytes  uint64 `json:"bytes"`
	Chunks uint64 `json:"chunks"`
	// Resumed counts how often the transfer has continued after an interruption. Cut is set if it is currently
	// interrupted.
	Resumed uint64 `json:"resumed,omitempty"`
	Cut     bool   `json:"cut,omitempty"`
}

// Divergence records where a member's state was found to differ: the log index, and the hexadecimal checksums of the
// member and of the majority at that index.
type Divergence struct {
	Index    uint64 `json:"index"`
	Sum      string `json:"sum"`
	Majority string `json:"majority"`
}

// Disk describes the space on the volume that holds a member's data directory. If Low is set, writes that grow the data
// should be rejected. If Out is set, the member appends no more entries to its log.
type Disk struct {
	FreeBytes int64 `json:"freeBytes"`
	SizeBytes int64 `json:"sizeBytes"`
	// LowBytes is the free space below which Low is set.
	LowBytes int64 `json:"lowBytes,omitempty"`
	// RecoveryBytes is the free space at which Low is cleared again. It is greater than LowBytes.
	RecoveryBytes int64 `json:"recoveryBytes,omitempty"`
	Low           bool  `json:"low,omitempty"`
	Out           bool  `json:"out,omitempty"`
	// UnfitSnapshotBytes is the size of a snapshot that the member needs in order to catch up, but has no room for.
	UnfitSnapshotBytes int64 `json:"unfitSnapshotBytes,omitempty"`
	// QuotaReached is set while the data has reached the member's --quota-backend-bytes, however much space is free.
	QuotaReached bool `json:"quotaReached,omitempty"`
}

// Membership is the Raft configuration that the reporting member uses.
type Membership struct {
	// Index is the log index of the configuration. Every ChangeRequest specifies the index that it was planned against.
	Index uint64 `json:"index"`
	// Committed is false while the configuration's log entry is not known to be committed.
	Committed bool     `json:"committed"`
	Joint     bool     `json:"joint,omitempty"`
	Members   []Member `json:"members"`
}

// Member is one entry of a membership.
type Member struct {
	ID          string   `json:"id"`
	Name        string   `json:"name"`
	PeerAddress string   `json:"peerAddress"`
	ClientURLs  []string `json:"clientURLs,omitempty"`
	Suffrage    Suffrage `json:"suffrage"`
	// Supports is the version range that the cluster recorded when the member was last connected. It is empty in
	// requests.
	Supports VersionRange `json:"supports,omitzero"`
}

// Progress is the leader's view of one other member.
type Progress struct {
	ID    string `json:"id"`
	Match uint64 `json:"match"`
	// Active is set if the member responded within the last election timeout.
	Active bool `json:"active"`
	// Caught is set if the member is close enough to the leader's commit index to be promoted.
	Caught bool `json:"caught"`
	// Mode is probe, stream or snapshot.
	Mode string `json:"mode"`
	// Obstacle explains why the leader cannot connect to the member, such as "DNS lookups fail". It is empty if the
	// leader can connect.
	Obstacle string `json:"obstacle,omitempty"`
	// Diverged is set if the member's state differs from the majority's.
	Diverged *Divergence `json:"diverged,omitempty"`
}

// BootstrapRequest creates a single-member cluster. It must be sent to the unjoined member MemberID, and any other
// member rejects it. Repeating it with the same ClusterID has no effect.
type BootstrapRequest struct {
	ClusterID string `json:"clusterID"`
	MemberID  string `json:"memberID"`
}

// ChangeRequest asks the leader for one membership change, planned against the configuration at Index. All promotions
// and removals share one joint configuration.
type ChangeRequest struct {
	ClusterID   string   `json:"clusterID"`
	Index       uint64   `json:"index"`
	AddLearners []Member `json:"addLearners,omitempty"`
	Promote     []string `json:"promote,omitempty"`
	Remove      []string `json:"remove,omitempty"`
}

// TransferRequest asks the leader to transfer leadership to the voter To. If To is "", the leader chooses the target.
type TransferRequest struct {
	ClusterID string `json:"clusterID"`
	To        string `json:"to,omitempty"`
}

// OpenRequest marks the cluster as complete, permanently and for all members. It is replicated through the log.
type OpenRequest struct {
	ClusterID string `json:"clusterID"`
	// KeepVersion leaves the cluster version unchanged. Otherwise the version is raised to the members' release, as for
	// a new cluster.
	KeepVersion bool `json:"keepVersion,omitempty"`
	// Standby makes the cluster a standby first, so that it never serves clients without data. Migration does the
	// same for a live source.
	Standby   bool `json:"standby,omitempty"`
	Migration bool `json:"migration,omitempty"`
}

// Reason classifies why a request was rejected, so that the operator can decide what to do next.
type Reason string

const (
	ReasonNotLeader     Reason = "NotLeader"     // send the request to the member in Error.Leader
	ReasonNotJoined     Reason = "NotJoined"     // the member has no cluster
	ReasonOtherCluster  Reason = "OtherCluster"  // the member belongs to another cluster
	ReasonOtherMember   Reason = "OtherMember"   // the request is meant for another member
	ReasonStaleIndex    Reason = "StaleIndex"    // the change was planned against another configuration
	ReasonInFlight      Reason = "InFlight"      // another change is in progress
	ReasonUnknownMember Reason = "UnknownMember" // no such member, or it has the wrong suffrage
	ReasonExists        Reason = "Exists"        // the member to be added exists already
	ReasonLagging       Reason = "Lagging"       // a learner to be promoted has not caught up
	ReasonUnsupported   Reason = "Unsupported"   // a member is not known to support the cluster version
	ReasonInvalid       Reason = "Invalid"       // the request itself is wrong
	ReasonUnavailable   Reason = "Unavailable"   // retry; the outcome may be unknown
)

// Error is the body of every response that is not 2xx, and the error that the client returns for it.
type Error struct {
	Reason  Reason `json:"reason"`
	Message string `json:"message"`
	Leader  string `json:"leader,omitempty"`
}

// Error returns the reason and the message.
func (e *Error) Error() string { return string(e.Reason) + ": " + e.Message }
