package admin

// State is a member's relation to its cluster.
type State string

const (
	// StateUnjoined is a member with an identity but no cluster: it waits to be bootstrapped or added.
	StateUnjoined State = "unjoined"
	// StateJoined is a member of a cluster.
	StateJoined State = "joined"
	// StateRemoved is a member that was removed from its cluster.
	StateRemoved State = "removed"
	// StateCorrupt is a member whose data cannot be trusted: it serves only the admin port.
	StateCorrupt State = "corrupt"
	// StateCopied is a member whose data directory is a copy of another member's: it serves only the admin port and
	// does not change its data.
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

// Suffrage is a member's part in the Raft configuration.
type Suffrage string

const (
	SuffrageLearner  Suffrage = "learner"
	SuffrageVoter    Suffrage = "voter"
	SuffrageIncoming Suffrage = "incoming" // votes only in the new half of a joint configuration
	SuffrageOutgoing Suffrage = "outgoing" // votes only in the old half of a joint configuration
)

// Status is a member's report about itself. IDs have 16 hex digits; "" means none. Indexes are log indexes.
type Status struct {
	MemberID    string `json:"memberID"`
	ClusterID   string `json:"clusterID,omitempty"`
	Name        string `json:"name"`
	Version     string `json:"version"`
	Incarnation uint64 `json:"incarnation"`
	State       State  `json:"state"`
	// Problem says in one sentence what is wrong and what to do, if State is corrupt, copied or removed, or if the
	// member has isolated itself because its committed entries conflict with the entries of another member, or because
	// another cluster has taken the place of its cluster.
	Problem string `json:"problem,omitempty"`
	// Conversion says what the member waits for while it converts etcd's data, or why it refuses to. It is empty for
	// any other member.
	Conversion string `json:"conversion,omitempty"`
	// OtherClusters says which members of other clusters answer at the addresses of this member's peers, or at those in
	// its --initial-cluster.
	OtherClusters string `json:"otherClusters,omitempty"`

	// ClusterVersion is the release whose rules and formats the cluster uses, as far as this member has applied the
	// log. It is empty while the member's store is. It never falls, so the highest one of all members counts.
	ClusterVersion string `json:"clusterVersion,omitempty"`
	// Supports is set in every state.
	Supports VersionRange `json:"supports,omitzero"`

	Role    Role   `json:"role,omitempty"`
	Term    uint64 `json:"term,omitempty"`
	Leader  string `json:"leader,omitempty"`
	Commit  uint64 `json:"commit,omitempty"`
	Applied uint64 `json:"applied,omitempty"`
	// First and Last are the bounds of this member's log.
	First uint64 `json:"first,omitempty"`
	Last  uint64 `json:"last,omitempty"`
	// LastTerm is the term of the entry at Last. Unlike Term, it does not rise while a member is cut off.
	LastTerm uint64 `json:"lastTerm,omitempty"`
	// Revision is the store's revision.
	Revision int64 `json:"revision,omitempty"`
	// StoreBytes is the size of the data and its history, as stored.
	StoreBytes int64 `json:"storeBytes,omitempty"`
	// StateHash is a checksum of the store's logical state at HashIndex, equal on members with equal state. It is only
	// set on request (GET /v1/status?hash=1).
	StateHash string `json:"stateHash,omitempty"`
	HashIndex uint64 `json:"hashIndex,omitempty"`
	// Open says that the cluster accepts clients; Ready says that this member serves them now.
	Open  bool `json:"open"`
	Ready bool `json:"ready"`
	// Unhealthy is nil if a joined member is healthy.
	Unhealthy *Unhealthy `json:"unhealthy,omitempty"`
	// Quorate says that a leader has just confirmed a linearizable read for this member. It is only set on request (GET
	// /v1/status?quorum=1, bounded by the request's deadline).
	Quorate bool `json:"quorate,omitempty"`

	Membership *Membership `json:"membership,omitempty"`
	// Progress is the leader's view of the other members; nil on other members.
	Progress []Progress `json:"progress,omitempty"`
	// StepDowns counts how often this member has given up leadership since its process started; LastStepDown is the
	// reason of the last time.
	StepDowns    uint64 `json:"stepDowns,omitempty"`
	LastStepDown string `json:"lastStepDown,omitempty"`
	// Disk is the disk space of the member's data directory.
	Disk *Disk `json:"disk,omitempty"`
	// NoSpace says that the whole cluster rejects writes that grow the data, because the leader or too many members are
	// low on disk space.
	NoSpace bool `json:"noSpace,omitempty"`
	// Alarms are those that clients have activated: NOSPACE or CORRUPT. Each makes the whole cluster reject writes.
	Alarms []string `json:"alarms,omitempty"`
	// Diverged says that this member's state differs from the majority's: it serves no clients. Progress names the
	// other members for which the leader has found the same.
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
	// Rebuilding says that the store is lost and waits for a peer's snapshot. The member votes and keeps the log, but
	// otherwise counts as failed.
	Rebuilding bool `json:"rebuilding,omitempty"`
	// Damage says that the store is damaged, and what to do if no other member has an intact one. Such a member cannot
	// send a snapshot. Unless it is Rebuilding, it serves the data that it can read.
	Damage string `json:"damage,omitempty"`
	// SnapshotStreams are the snapshots that are being sent to or from this member.
	SnapshotStreams []SnapshotStream `json:"snapshotStreams,omitempty"`

	// TLS describes the member's certificates and its plain-text clients.
	TLS *TLS `json:"tls,omitempty"`
	// Access is nil if the member has no usable store.
	Access *AccessStatus `json:"access,omitempty"`
	// Archive is set on a leader that archives changes.
	Archive *Archive `json:"archive,omitempty"`
	// ArchiveEnd is set on a member that has an archive and no leader, once it has tried to read the archive.
	ArchiveEnd *ArchiveEnd `json:"archiveEnd,omitempty"`
	// Migration is set while an unjoined member copies another cluster.
	Migration *Migration `json:"migration,omitempty"`
}

// Direction is the direction of a snapshot transfer, as seen by the member that reports it.
type Direction string

const (
	Sending   Direction = "sending"
	Receiving Direction = "receiving"
)

// SnapshotStream is a snapshot transfer, over all the connections that it has used so far.
type SnapshotStream struct {
	Peer      string    `json:"peer"`
	Direction Direction `json:"direction"`
	// Index is the log index of the snapshot's state.
	Index  uint64 `json:"index"`
	Bytes  uint64 `json:"bytes"`
	Chunks uint64 `json:"chunks"`
	// Resumed counts how often the transfer has continued after an interruption; Cut says that it is interrupted now.
	Resumed uint64 `json:"resumed,omitempty"`
	Cut     bool   `json:"cut,omitempty"`
}

// Divergence is where a member's state was found to differ: a log index, and the checksums of the member and of the
// majority at this index, in hex.
type Divergence struct {
	Index    uint64 `json:"index"`
	Sum      string `json:"sum"`
	Majority string `json:"majority"`
}

// Disk is the space of the volume with a member's data directory. Low: writes that grow the data should be rejected.
// Out: the member appends no more entries to its log.
type Disk struct {
	FreeBytes int64 `json:"freeBytes"`
	SizeBytes int64 `json:"sizeBytes"`
	// LowBytes is the free space below which Low is set.
	LowBytes int64 `json:"lowBytes,omitempty"`
	// RecoveryBytes is the free space from which Low is cleared again. It is above LowBytes.
	RecoveryBytes int64 `json:"recoveryBytes,omitempty"`
	Low           bool  `json:"low,omitempty"`
	Out           bool  `json:"out,omitempty"`
	// UnfitSnapshotBytes is the size of a snapshot that the member needs to catch up, and has no room for.
	UnfitSnapshotBytes int64 `json:"unfitSnapshotBytes,omitempty"`
}

// Membership is the Raft configuration that the reporting member uses.
type Membership struct {
	// Index is the configuration index. Every membership request names the one that it was planned on.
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
	// Supports is what the cluster has recorded when the member was last connected. Requests leave it empty.
	Supports VersionRange `json:"supports,omitzero"`
}

// Progress is the leader's view of one other member.
type Progress struct {
	ID    string `json:"id"`
	Match uint64 `json:"match"`
	// Active says that the member responded within the last election timeout.
	Active bool `json:"active"`
	// Caught says that a learner is close enough to the leader's commit to be promoted.
	Caught bool `json:"caught"`
	// Mode is probe, stream or snapshot.
	Mode string `json:"mode"`
	// Obstacle says why the leader cannot connect to the member, such as "DNS lookups fail"; empty if it can.
	Obstacle string `json:"obstacle,omitempty"`
	// Diverged says that the member's state differs from the majority's.
	Diverged *Divergence `json:"diverged,omitempty"`
}

// BootstrapRequest bootstraps a cluster of one. The unjoined member MemberID must receive it; any other member rejects
// it. Repeating it with the same cluster has no effect.
type BootstrapRequest struct {
	ClusterID string `json:"clusterID"`
	MemberID  string `json:"memberID"`
}

// ChangeRequest requests one membership change from the leader, planned on configuration Index. Promotions and removals
// become one joint change.
type ChangeRequest struct {
	ClusterID   string   `json:"clusterID"`
	Index       uint64   `json:"index"`
	AddLearners []Member `json:"addLearners,omitempty"`
	Promote     []string `json:"promote,omitempty"`
	Remove      []string `json:"remove,omitempty"`
}

// TransferRequest requests that the leader transfer leadership to the voter To. If To is "", the leader chooses.
type TransferRequest struct {
	ClusterID string `json:"clusterID"`
	To        string `json:"to,omitempty"`
}

// OpenRequest opens the cluster to clients, permanently and for all members. It is replicated through the log.
type OpenRequest struct {
	ClusterID string `json:"clusterID"`
	// KeepVersion keeps the cluster version. Otherwise it is raised to the members' release, as for a new cluster.
	KeepVersion bool `json:"keepVersion,omitempty"`
}

// Reason says why a request was rejected, so that the operator can decide what to do next.
type Reason string

const (
	ReasonNotLeader     Reason = "NotLeader"     // send the request to the member named in Leader
	ReasonNotJoined     Reason = "NotJoined"     // the member has no cluster
	ReasonOtherCluster  Reason = "OtherCluster"  // the member belongs to another cluster
	ReasonOtherMember   Reason = "OtherMember"   // the request names another member
	ReasonStaleIndex    Reason = "StaleIndex"    // planned on another configuration index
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
