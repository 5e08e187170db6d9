// Package transport connects the members of a cluster. It finds peers, verifies which member answers, and carries Raft
// messages, snapshots and forwarded requests. It is the only package that uses msgpack.
//
// Raft tolerates lost, late and repeated messages, so the transport may drop a message and never sends it again. But
// Raft assumes that a member ID stands for one process, whose disk keeps what it has acknowledged. In Kubernetes an
// address passes from Pod to Pod, and a volume can be copied or restored. Much of this package guards that assumption.
//
// Read in this order:
//
//	transport.go, peer.go, receiver.go        a message's way from Send to Handler.Receive
//	codec.go, measure.go, frame.go            its bytes
//	ping.go, contact.go                       the detection of dead and of slow connections
//	dial.go, accept.go, handshaker.go         the identity of the peer
//	peer_record.go, poll.go                   restored volumes, and how a report about this member is verified
//
// # Terms
//
//   - Dialer: the member that opens a connection.
//   - Incarnation: the number of a start of a member. It is stored in the data directory and grows with every start.
//   - Run ID (Identity.RunID): a random number that a process draws when it starts. Two processes with the same incarnation
//     and different run IDs run on two copies of one volume.
//   - Known address: an address from the membership or from discovery, as opposed to one that a dialer has named.
//   - Isolated: the member has closed its peer connections and rejects clients until its next start. That start checks
//     again.
//
// # Connections
//
// Every member dials every other one, and sends messages only on connections that it has opened itself. On accepted
// connections it only receives, and sends pongs. It opens two to each peer, the lanes: one for entries and proposals,
// and one for all other messages, so that heartbeats, votes and reads never wait behind data. Both end together.
//
// Names are resolved at every dial. A member tries the address at which the peer answered last, then the addresses in
// the membership, then all addresses from discovery, then the one that the peer has sent itself. The handshake shows
// which member answers, so the addresses of members are learned, not configured. After a failed dial the member waits
// for up to a second, or until that peer connects to it.
//
// Every snapshot has a connection of its own, on which both sides send (see package snapshot). At the end the receiver
// answers with one zero byte, or with an error: its length (1 byte, not 0) and its text. A new snapshot connection from
// a member ends its previous one, which may hang.
//
// A request connection carries the client requests that a follower forwards to the leader. After the
// handshake the transport does not read it: both sides use gRPC (see package etcdapi). It is closed after the handshake
// if the dialer is not in the membership. Lease renewals depend on it, so on Linux both ends retransmit lost packets
// with linear instead of exponential timeouts at first (requests.go).
//
// # Detection of stopped members
//
// When a process ends, the kernel closes its connections and its port. So when the connection on which a peer sends
// messages ends, the member sends an identity request to the address at which that peer answered last. If the request
// fails, or another process answers, it calls Handler.PeerStopped. If the peer answers, only the connection was lost,
// for example to a proxy or a new certificate. The connection in the other direction is not used for this: messages
// that arrive after the report would make a follower wait for its dead leader again.
//
// When a machine loses power, nothing closes its connections, and its member may return at another IP address. Writes
// to the old connection succeed until the buffers of the kernel or of a proxy are full, which takes an idle cluster
// many minutes. So a dialer closes a connection on which nothing has arrived for 4 s, and dials again (ping.go).
//
// # Handshake (integers are little-endian)
//
// The dialer sends a hello, and the other side answers with one. This format is the same in all releases. The other
// formats belong to cluster version 0.2. After a refusal neither side sends anything more.
//
//	offset size
//	0      8    magic "RAFTPEER"
//	8      1    kind: 1 messages, 2 snapshot, 3 identity request, 4 requests, 5 question, 6 description;
//	            in an answer 128 accepted, 129 refused
//	9      2    cluster version that the sender has applied (package version)
//	11     2    highest version that the sender supports. A member refuses a peer whose range does not overlap its own
//	13     8    cluster ID, 0 if the sender has not joined a cluster
//	21     8    member ID of the sender
//	29     8    member ID of the intended receiver, 0 for any; in an answer the member ID of the dialer
//	37     8    incarnation of the sender
//	45     1    reason of a refusal: 0 none, 1 another member, 2 another cluster, 3 no common version, 4 busy,
//	            6 the dialer is a copy
//	46     1    n, the length of the name of the sender
//	47     1    a, the length of the address at which peers reach the sender
//	48     1    u, the length of the client URLs
//	49     n    name
//	       a    address
//	       u    client URLs, separated by commas
//	       4    CRC-32C of all bytes before
//
// # Detection of restored volumes (integers are little-endian)
//
// A member whose volume was restored from an older copy may vote twice in a term, or lack entries that it has
// acknowledged. Peers detect this, because they remember what they have received from each member. An accepted hello of
// any kind but 3 and 6 is followed by one last-seen message from the dialer, and then one from the other side. Nothing
// else is sent before them.
//
//	offset size
//	0      8    run ID of the sender
//	8      8    newest incarnation of the receiver that the sender has seen, 0 for none
//	16     8    run ID of the receiver in that incarnation
//	24     8    newest incarnation in which the receiver reported durable state to the sender, 0 for none
//	32     8    highest term of these reports
//	40     8    highest committed index that the receiver acknowledged as durable
//	48     1    reason of a refusal, 0 from a dialer: 0 none, 2 the member has not joined a cluster and does not
//	            join this one, 5 a newer incarnation of the dialer has been seen, or another run ID in the same incarnation
//	49     4    CRC-32C of all bytes before
//
// A member compares the last-seen message of its peer with its own disk. Its volume is an older copy if the peer has
// seen an incarnation that the disk does not contain, another run ID in the same incarnation, or durable state of an earlier incarnation that
// the disk did not hold at the start. The member then isolates itself, see Trust. PeerRecord.RecordMessage documents
// which reports count, and why a volume that is up to date is never rejected.
//
// An incarnation counts as seen once it has accepted a connection at a known address. Before that the peer sends it nothing
// there. An older copy that is detected by its first peer therefore leaves no trace, and the original volume can be
// used again. But another peer may have accepted the copy before. The copy may have voted then, and the original volume
// holds no record of it. The original is rejected too, because it holds no record of the incarnation of the copy, and the
// member must be replaced.
//
// Members remember this only while they run. Detection is therefore best effort.
//
// # Detection of copied members
//
// A copy of the data of a running member has the same member ID and cluster ID, a later incarnation, and the addresses of all
// peers. If peers accepted it, they would no longer accept the original. So before a member accepts a connection from a
// incarnation that it has not seen, it sends an identity request to the address of that member in the membership, and to the
// address at which the member answered last. If another incarnation answers there, the dialer is refused with reason 6. A
// restarted member answers at its address itself. If a member has moved, nothing answers at its old address.
//
// # Trust
//
// Only mutual TLS, in the listener and the dial function, keeps other programs out. Raft does not tolerate members that
// lie. Without TLS, or with the key of a member, a program can read all data, start elections, and send well-formed
// appends, commands and snapshots in the name of a member. These are obeyed, and can destroy data. The rules below
// limit the harm of faulty, outdated and misdirected peers, and of all other frames.
//
// Impossible input closes its connection. A report about this member starts a poll: the member dials all known
// addresses and asks. A quorum must agree, without this member, before any irreversible step and before the process
// stops:
//
//	report                    before that                                  with a quorum
//	added to a cluster        the dialer is refused                        joins
//	claim committed           nothing                                      takes the ID that it has assigned
//	removed                   nothing                                      gives up its ID
//	volume rolled back        isolated if one known address agrees         marks the volume, stops
//	copy of another process   isolated if one known address agrees         stops
//	committed entry differs   isolated if one known address agrees         stops
//	state differs             rejects clients, until a quorum refutes it   marks the store for a rebuild
//	store is replaceable      keeps its damaged or outdated store          deletes the store to make room
//
// For the first three and the last, the quorum is counted in the membership in the answers. There are two exceptions. A
// member without a cluster that reaches no member of any cluster at a known address believes its dialer. An only voter
// that reaches none is isolated if a dialer reports a rollback: its volume may be from before the cluster grew.
//
// A term may exceed this member's term by raft.MaxTermJump. A higher one needs the agreement of one known address or,
// if no member can be asked, must be below 2^48. An incarnation that does not answer at a known address is not recorded, may be
// at most an hour ahead of this member's clock, and is replaced by the incarnation that does answer there. So a member that
// was away for any time can return. A member that has moved to an address which is not known is not protected against
// rollbacks and copies.
//
// # Questions (integers are little-endian)
//
// After the handshake of kind 5, which a dialer without a cluster may use too, the dialer sends a raft.Question: report
// (1 byte), index (8), term (8), checksum (4), and the CRC-32C of these (4). The other side sends a raft.Answer and
// closes the connection: verdict (1), membership in the encoding of package raft, and the CRC-32C of both (4). A member
// with a damaged store asks a question too, before it replaces that store (package repair).
//
// # Descriptions
//
// After the handshake of kind 6, which any dialer may use, the other side sends its description and the CRC-32C of it
// (4 bytes), and closes the connection. Package membership defines the content. It uses it for the bootstrap, and to
// isolate a member whose cluster was replaced by a recovery.
//
// # Limits
//
// A handshake may take 5 s, and a frame 10 s from its header on. A snapshot ends after 30 s without progress. An
// accepted connection for messages is closed after a minute without a frame.
//
// Frames above 64 KiB share the budget Config.ReceiveBytes until the handler has handled them. Of smaller frames, a
// connection holds at most 128 KiB. These are encoded sizes, see maxGrowth. Buffers grow in 2 MiB steps. Each send
// queue of a member accepts messages up to 64 MiB, mostly entries that the core holds anyway, and the queue of another
// peer up to 1 MiB. One snapshot chunk is received at a time. The listener limits the number of connections.
//
// # Frames (integers are little-endian)
//
//	offset size
//	0      4    n, the length of the body, at most 64 MiB
//	4      1    kind
//	5      3    zero
//	8      4    CRC-32C of the first 8 bytes and the body
//	12     n    body
//
// The body of a Raft message is two msgpack arrays: the term, the incarnation of the sender and the incarnation of the intended
// receiver (0 for any); then the fields of the message. Kinds 3 and 14 end with entries, one after another, encoded as
// in the log. codec.go has an example, and package raft documents the fields.
//
//	kind  message           fields
//	1     VoteRequest       Pre, Transfer, Campaign, Last [Index, Term]
//	2     VoteReply         Pre, Granted, Campaign
//	3     Append            Prev [Index, Term], Commit
//	4     AppendReply       Match, Rejected, Hint [Index, Term]
//	5     Heartbeat         Commit, Read, Space [Low, Out], StateHash [Index, Sum], Diverged, NoReply, Replicated,
//	                        Compacted
//	6     HeartbeatReply    Read, Space [Low, Out], StateHash [Index, Sum], Delay
//	7     TimeoutNow
//	8     Forward           Proposals [[Ref, Grows, Repairs, Payload], ...]
//	9     ForwardRefused    Refs [...], Reason
//	10    ReadRequest       Ref
//	11    ReadReply         Ref, Index, Reason
//	12    NotMember         Config
//	13    RepairRequest     From, To
//	14    RepairReply       First
//	15    SnapshotRequest   Min, Committed [Index, Term]
//
// A reader skips frames of an unknown kind, and unknown fields at the end of an array. Fields that an array lacks are
// zero. So a newer version can add kinds, and fields at the end of a struct.
//
// The dialer sends a ping (kind 16) twice a second. A pong (kind 17) is the only frame of the other side. Their bodies
// are not msgpack:
//
//	offset size
//	0      8    a clock that only the dialer interprets. A pong has the clock of its ping, or 0 if it reports
//	            that other bytes arrive while a ping is overdue
//	8      4    Contact.Wait of the sender in milliseconds, plus one; 0 if the frame has no report
//	12     4    Contact.QuorumRoundTrip of the sender in milliseconds
package transport
