// Package transport connects the members of a cluster. It finds peers, verifies their identity, and carries Raft
// messages, snapshots and forwarded client requests. It is the only package that uses msgpack.
//
// Raft tolerates lost, late and repeated messages, so the transport may drop a message and never retransmits it.
// However, Raft assumes that a member ID belongs to a single process whose disk keeps everything that the process has
// acknowledged. In Kubernetes an address can pass from Pod to Pod, and a volume can be copied or restored. Much of this
// package protects that assumption.
//
// Read the files in this order:
//
//	transport.go, peer.go, receiver.go        the path of a message from Send to Handler.Receive
//	codec.go, measure.go, frame.go            the wire format of a message
//	ping.go, contact.go                       the detection of dead and slow connections
//	dial.go, accept.go, handshaker.go         the verification of the peer's identity
//	unknown_address.go                        connections to addresses that only the peer has supplied
//	peer_record.go, poll.go                   the detection of restored volumes, and the verification of reports
//
// # Terms
//
//   - Dialer: the member that opens a connection. The other side is the acceptor.
//   - Incarnation: see package raft. Its number is stored in the data directory.
//   - Run ID (Identity.RunID): a random number that a process generates at startup. If two processes have the same
//     incarnation and different run IDs, they run on two copies of one volume.
//   - Known address: an address from the membership or from discovery. An address that a dialer reports for itself is
//     not a known address.
//   - Report: a statement that a peer makes about this member, such as "you were removed". See Trust.
//   - Isolated: the member has closed its peer connections and rejects client requests until it restarts. The checks
//     that led to the isolation run again after the restart.
//
// # Connections
//
// Every member dials every other member, and sends Raft messages only on connections that it has opened itself. On an
// accepted connection, a member only receives messages and answers pings. A member opens two connections to each peer,
// called lanes. The data lane carries entries and proposals, and the control lane carries all other messages, so that
// heartbeats, votes and reads never wait behind bulk data. If one lane fails, both are closed.
//
// Host names are resolved at every dial. A member first tries the address at which the peer last answered, then the
// peer's addresses in the membership, then all addresses from discovery, and finally the address that the peer has
// reported for itself. The handshake reveals which member answers, so addresses are learned rather than configured.
// After a failed dial, the member backs off for up to a second, or until that peer connects to it. In Kubernetes, a
// replaced Pod is dialed at the source of its own connection while DNS still has the old address.
//
// Every snapshot uses a separate connection, on which both sides send (see package snapshot). At the end, the receiver
// sends one zero byte for success, or an error as its length (1 byte, not 0) and its text. A new snapshot connection
// from a member closes that member's previous snapshot connection, which may be hanging.
//
// A request connection carries the client requests that a follower forwards to the leader. After the handshake, the
// transport hands the connection to gRPC (see package etcdapi), or closes it if the dialer is not in the membership.
// Lease renewals depend on this connection, so on Linux both ends use linear instead of exponential timeouts for the
// first retransmissions of a lost packet (requests.go).
//
// # Detection of stopped members
//
// When a process exits, the kernel closes its connections and its port. Therefore, when the inbound connection from a
// peer ends, the member sends an identity request to the address at which that peer last answered. If the request fails
// or a different process answers, the transport calls Handler.PeerStopped. If the same process answers, only the
// connection was lost, for example because of a proxy or a new certificate. The end of the outbound connection does not
// trigger this check, because inbound messages could still arrive after PeerStopped and would make a follower wait for
// its dead leader again.
//
// When a machine loses power, its connections are not closed, and the member may return at another IP address. Writes
// to the old connection succeed until the kernel's or a proxy's buffers are full, which takes many minutes in an idle
// cluster. A dialer therefore closes and redials a connection on which it has received nothing for 4 s (ping.go).
//
// # Handshake (integers are little-endian)
//
// The dialer sends a hello, and the acceptor answers with its own hello. This format is the same in all releases. The
// other formats belong to cluster version 0.2. After a refusal, neither side sends anything more.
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
// acknowledged. Peers can detect this because they remember what they have received from each member. For all
// connection kinds except 3 and 6, an accepted hello is followed by a last-seen message from the dialer and then by a
// last-seen message from the acceptor. Nothing else is sent before these two messages.
//
//	offset size
//	0      8    run ID of the sender
//	8      8    newest incarnation of the receiver that the sender has seen, 0 for none
//	16     8    run ID of the receiver in that incarnation
//	24     8    newest incarnation in which the receiver reported durable state to the sender, 0 for none
//	32     8    highest term of these reports
//	40     8    highest committed index that the receiver acknowledged as durable
//	48     1    reason of a refusal, 0 from a dialer: 0 none, 2 the member has not joined a cluster and does not
//	            join this one, 5 a newer incarnation of the dialer has been seen, or another run ID in the same
//	            incarnation
//	49     4    CRC-32C of all bytes before
//
// A member compares its peer's last-seen message with its own disk. For example, a member has run as incarnations 10,
// 20 and 30, and its volume is then restored to a copy from incarnation 20. A peer that remembers incarnation 30
// reveals the rollback. In general, the volume is an older copy if the peer has seen any of these:
//
//   - an incarnation that the disk does not contain
//   - another run ID in the same incarnation
//   - a term or a committed index from an earlier incarnation that was missing from the disk at startup
//
// The member then isolates itself (see Trust). PeerRecord.RecordMessage documents which state counts, and why an
// up-to-date volume is never rejected.
//
// A peer records an incarnation as seen once that incarnation has accepted a connection at a known address. Until then,
// the peer sends no messages to that address. If the first peer that an older copy meets detects the rollback, the copy
// therefore leaves no trace, and the original volume can be used again.
//
// If another peer has already accepted the copy, however, the copy may have cast a vote that the original volume does
// not contain. The original has no record of the copy's incarnation, so it is rejected too, and the member must be
// replaced.
//
// Members keep these records in memory only, so detection is best effort.
//
// # Detection of copied members
//
// A process that starts on a copy of a running member's data has the same member ID and cluster ID, a later
// incarnation, and the addresses of all peers. If the peers accepted the copy, they would no longer accept the
// original. Before a member accepts a connection from an incarnation that it has not seen, it therefore sends an
// identity request to the dialer's address in the membership, and to the address at which that member last answered. If
// a different incarnation answers there, the dialer is refused with reason 6. A restarted member passes this check
// because it answers at the address itself, and a member that has moved passes because its old address does not answer.
//
// # Trust
//
// Only mutual TLS, in the listener and the dial function, keeps other programs out. Raft does not tolerate Byzantine
// members. Without TLS, or with a member's private key, a program can read all data, start elections, and send
// well-formed appends, commands and snapshots in a member's name. Such messages are processed and can destroy data. The
// rules below limit the harm from faulty, outdated and misdirected peers, and from all other frames.
//
// Input that no correct member could send closes the connection. A report about this member starts a poll, in which the
// member dials all known addresses and asks whether the report is true. A quorum, not counting this member, must
// confirm the report before the member takes any irreversible step or stops:
//
//	report                    until a quorum confirms it                   once a quorum confirms it
//	added to a cluster        refuses the dialer                           joins
//	assignment committed      does nothing                                 takes the assigned ID
//	removed                   does nothing                                 gives up its ID
//	volume rolled back        isolated if one known address agrees         marks the volume, stops
//	copy of another process   isolated if one known address agrees         stops
//	committed entry differs   isolated if one known address agrees         stops
//	state differs             rejects clients, until a quorum refutes it   marks the store for a rebuild
//	store is replaceable      keeps its damaged or outdated store          deletes the store to make room
//
// The quorum is normally counted in this member's own membership. For "added to a cluster", "assignment committed",
// "removed" and "store is replaceable", it is counted in the membership that the answers contain. An assignment is the
// log entry that gives the ID of a member that was added in advance to one data directory.
//
// Two cases need no quorum:
//
//   - A member without a cluster trusts its dialer if no member of any cluster answers at a known address.
//   - A cluster's only voter isolates itself if a dialer reports a rollback and the voter reaches no member. Its volume
//     may date from before the cluster grew.
//
// Terms and incarnations only increase, so one absurdly high value from a faulty peer could do permanent harm. A fixed
// limit would lock out a member after a long absence, so these rules apply instead:
//
//   - A message's term may exceed this member's term by raft.MaxTermJump. A higher term must be confirmed by a member
//     at a known address. If no member can be asked, it must be below 2^48.
//   - Incarnation numbers are based on the clock. A dialer that does not answer at a known address may have an
//     incarnation at most an hour ahead of this member's clock. That incarnation is not recorded, and is replaced by
//     the incarnation that does answer at a known address.
//
// A member that has moved to an unknown address is therefore not protected against rollbacks and copies. For a replaced
// Pod, that lasts until DNS has its new address.
//
// # Questions (integers are little-endian)
//
// After a handshake of kind 5, which is also open to a dialer without a cluster, the dialer sends a raft.Question:
// report (1 byte), index (8), term (8), checksum (4), and the CRC-32C of these (4). The acceptor sends a raft.Answer
// and closes the connection: verdict (1), membership as encoded by package raft, and the CRC-32C of both (4). A member
// with a damaged store also asks a question before it replaces that store (package repair).
//
// # Descriptions
//
// After a handshake of kind 6, which is open to any dialer, the acceptor sends its description followed by a CRC-32C (4
// bytes), and closes the connection. Package survey defines the content. It uses descriptions to bootstrap a
// cluster, and to isolate a member whose cluster was replaced by a recovery.
//
// # Limits
//
// A handshake may take 5 s, and a frame may take 10 s after its header has arrived. A snapshot transfer fails after 30
// s without progress. An accepted message connection is closed after a minute without a frame.
//
// Frames above 64 KiB share the memory budget Config.ReceiveBytes until the handler has processed them. Each connection
// holds at most 128 KiB of smaller frames. These are encoded sizes; maxGrowth bounds the decoded size. Buffers grow in
// 2 MiB steps. Each send queue accepts up to 64 MiB of messages for a member, mostly entries that the Raft core holds
// anyway, and up to 1 MiB for a peer outside the membership. One snapshot chunk is received at a time. The listener
// limits the number of connections.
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
// The body of a Raft message consists of two msgpack arrays. The first holds the term, the sender's incarnation and the
// intended receiver's incarnation (0 for any). The second holds the message's fields. Kinds 3 and 14 end with a
// sequence of entries, encoded as in the log. codec.go has an example, and package raft documents the fields.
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
// A reader skips frames of an unknown kind, and unknown fields at the end of an array. Fields that are missing from an
// array are zero. A newer version can therefore add frame kinds, and append fields to a struct.
//
// The dialer sends a ping (kind 16) twice a second. The acceptor answers with a pong (kind 17). Their bodies are not
// msgpack:
//
//	offset size
//	0      8    a timestamp that only the dialer interprets. A pong echoes the timestamp of its ping, or has 0 if
//	            it reports that other bytes are arriving while a ping is overdue
//	8      4    Contact.Wait of the sender in milliseconds, plus one; 0 if the frame has no latency report
//	12     4    Contact.QuorumRoundTrip of the sender in milliseconds
//
// On the control lane, the dialer also sends a time request (kind 18) at the start and with each ping, for package
// clustertime. Release 0.3.0 skips it. The acceptor answers with a time reply (kind 19), and sends no other frames.
//
//	offset size
//	0      8    a timestamp that only the dialer interprets, and that the reply echoes
//	8      8    the acceptor's Unix time in nanoseconds; 0 in a request
package transport
