// Package admission protects a member from overload by its clients. It guarantees that no client can crash the member,
// starve another user or lock out the root user. An abusive client may still slow other clients down.
//
// # Users
//
// Each connection has an Account, to which its memory is charged. The account belongs to the user who sent the
// connection's most recent request, and before that to the user in the client certificate. While a resource has spare
// capacity, no request waits, and a single user may take nearly all of it. When the resource runs short, users get
// equal shares, regardless of how many connections and requests they have.
//
// The root user gets eight shares. Background work (password checks, hashes, usage scans) gets an eighth of a share,
// and so do all unauthenticated clients together. The password checks from each IP address have their own eighth, with
// a separate eighth for logins as root. A connection queues only one login at a time.
//
// # Three queues
//
// The Controller has one fair.Queue for each of three resources. A queue serves the user with the least recent usage
// first. One user's requests of a similar size are served in order, but short work overtakes the same user's long work.
//
//	queue       capacity                     a request holds                              rejected after
//	memory      2/5 of the member's memory   its bytes and its response, until sent       30 s
//	processors  one Slot per CPU             a slot while it scans, decodes or hashes     30 s
//	writes      about 1/300 of the memory    its bytes or its work, until it is applied   7 s
//
// The capacity of the memory queue is called the request memory. A rejected request fails with "too many requests" and
// has changed nothing. The rejection is logged with the user and the limit.
//
// A request never holds a slot while it waits for another resource, and long work queues for a slot again every 2 ms.
// TLS handshakes, HTTP requests, messages above 16 KiB and floods of small messages need a slot too, but do not wait
// behind their user's scans. The applier takes a slot without waiting. A read that blocks on the disk gives up its slot
// after 5 ms (see blocked_read.go), and then delays only the same user's reads of a similar length.
//
// The write queue provides backpressure: with a slow disk or network, writes are applied later, so they hold their
// capacity for longer and new writes wait.
//
// A small request for single keys needs no slot, and the charge for a request includes the memory for a small response.
// As a result, a get of a small value and a lease renewal wait in no queue, and a small put waits only in the write
// queue.
//
// # Costs are measured, not predicted
//
// A read charges each key to its ResponseMemory as it goes. If the memory runs out, the read releases everything, waits
// for up to twice as much memory, and restarts.
//
// A write is proposed with limits for its response size and its work. The limits are generous if no other write is in
// flight, and small otherwise. If the write exceeds them, every member rejects it when applying it, and the write is
// queued again with larger limits.
//
// A response that needs more than a third of the member's memory is rejected immediately, with an error that states the
// limit.
//
// # When memory is short
//
// New connections and incoming request bytes cannot wait: either they fit or they are rejected immediately. A user's
// responses leave about 3 % of the request memory free for them, so part of a larger burst from that user is rejected.
// A new watcher waits for up to 4 s. When a request does not fit, the controller reclaims memory in two ways (see
// reclaim.go):
//
//  1. It ends streams whose clients have not read or sent anything for 3 s, largest first. It closes the whole
//     connection only if ending the stream frees nothing. While there is enough memory, a gRPC client may leave a
//     stream unread indefinitely.
//  2. If another user holds more than twice as much as the requesting user would hold, the controller evicts (closes)
//     that user's largest connections. For a request that can wait, this happens only after the requests of its user
//     and size have made no progress for 1 s, or for up to 10 s if the request is large.
//
// The second rule also applies to the number of connections. In addition, a new connection of root or of an
// unauthenticated client may evict an older connection of the same user, so that an administrator can always log in.
// This applies only while authentication is enabled. Otherwise each certificate or IP address is an ordinary user. The
// operator and the probes use other ports.
//
// Queued watch events are shared between watchers, so they are not charged to any user. When there is no memory for
// them, watchers fall behind and later read the events from the store.
//
// Package grpclimit applies these rules to a gRPC server, and http.go applies them to the HTTP server.
package admission
