// Package admission protects a member from overload by its clients. It guarantees that no client can crash the member,
// starve another user or lock out the root user. An abusive client may still slow other clients down.
//
// Clients compete for three resources: memory, processors and write capacity. While a resource has spare capacity, no
// request waits, and a single user may take nearly all of it. When the resource runs short, requests wait in a queue,
// and users get equal shares, regardless of how many connections and requests they have. A request that waits too long
// fails with "too many requests" and has changed nothing. The rejection is logged with the user and the limit.
//
// Package grpclimit applies these rules to a gRPC server, and http.go applies them to the HTTP server.
//
// # Users
//
// Each connection has an Account, to which its memory is charged. The account belongs to the user who sent the
// connection's most recent request. Before the first request, it belongs to the user in the client certificate.
//
// The root user gets a larger share than other users. Unauthenticated clients together get a smaller share, and so does
// background work such as password checks and scans of the whole store. fair.Class defines the weights.
//
// # Three queues
//
// The Controller has one fair.Queue for each resource. A queue serves the user with the least recent usage first.
// Within one user's share, small requests overtake large ones, so that a get does not wait behind that user's lists.
//
// The memory queue holds the "request memory", which is the part of the member's memory that is set aside for clients.
// A request occupies its own size and the size of its response until the response has been sent. The member
// reduces the request memory while stored data, such as leases, needs a part of it (Controller.SetLimit).
//
// The processor queue has one Slot per CPU. A request needs a slot for work such as scanning keys, decoding a large
// message or hashing a password. Long work regularly queues again, so that other requests get a turn. A request gives
// up its slot while it waits for another resource, and also when it blocks on the disk (see blocked_read.go).
//
// The write queue limits the writes that have been proposed but not yet applied, which provides backpressure. With a
// slow disk or network, writes are applied later, so they hold their capacity for longer and new writes wait.
//
// The most common requests avoid most of this. A get of a small value and a lease renewal wait in no queue, and a small
// put waits only in the write queue.
//
// # Costs are measured, not predicted
//
// A request does not show how large its response will be. A read therefore charges each key to its ResponseMemory as it
// goes. If the memory runs out, the read releases everything, waits for a larger amount, and restarts.
//
// A write cannot wait halfway, so it is proposed with limits for its response size and for the keys that it may visit.
// If the write exceeds them, every member rejects it when applying it, and the write is queued again with larger
// limits.
//
// A response that could never fit in the request memory is rejected immediately, with an error that states the limit.
//
// # When memory is short
//
// New connections and request bytes that are already arriving cannot wait: either they fit or they are rejected
// immediately. Responses must therefore leave a small part of the request memory free for these arrivals (see the
// headroom constants in account.go). If a burst of requests exceeds that part, some of them are rejected.
//
// When a request does not fit, the controller reclaims memory in two ways (see reclaim.go):
//
//  1. It ends streams whose clients have stopped reading or sending, largest first. It closes the whole connection only
//     if ending the stream frees nothing. While there is enough memory, a gRPC client may leave a stream unread
//     indefinitely.
//  2. If another user holds more than twice as much as the requesting user would hold, the controller evicts (closes)
//     that user's largest connections. A request that can wait first gives that user a few seconds to read its
//     responses, which frees the memory without an eviction.
//
// The second rule also applies to the number of connections. In addition, a new connection of root or of an
// unauthenticated client may evict an older connection of the same user, so that an administrator can always log in.
// These two users exist only while authentication is enabled. Otherwise each certificate or IP address is an ordinary
// user. The operator and the probes use other ports, and are not affected.
//
// Queued watch events are shared between watchers, so they are not charged to any user. When there is no memory for
// them, watchers fall behind and later read the events from the store.
package admission
