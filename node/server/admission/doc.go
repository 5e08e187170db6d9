// Package admission controls overload. No client can make a member exit, starve another user or lock out root. It may
// slow others down while it attacks.
//
// # Users
//
// Each connection has an Account. It belongs to the user of its last request, at first to the user of its certificate.
// While a resource has room, nothing waits, and one user may take nearly all of it. When it is short, users get equal
// shares, however many connections and requests they have. Root gets eight shares. Background work (password checks,
// hashes, usage scans) gets an eighth of a share, and so do all unauthenticated clients together. The password
// checks of each address have their own eighth, and so have its logins as root; a connection queues one at a time.
//
// # Three queues
//
// All three are a fair.Queue: the user with the least recent use is next. A user's requests of a similar size keep
// their order, and its short work passes its long work.
//
//	queue       capacity                     a request holds                              it is refused after
//	memory      two fifths of the member's   its bytes and its response, until sent       30 s
//	processors  one Slot for each            a slot while it scans, decodes or hashes     30 s
//	writes      about 1/300 of the memory    its bytes or its work, until it is applied   7 s
//
// A request holds no slot while it waits for anything else, and long work queues again every 2 ms. TLS handshakes, HTTP
// requests, messages above 16 KiB and floods of small ones need a slot too, but do not wait behind their user's scans.
// The applier takes a slot without waiting. A slow disk or link returns the room for writes later, and so slows the
// writers down. A refused request gets "too many requests", has changed nothing, and is logged with its user and the
// limit.
//
// A read that waits for the disk lends its slot to other work after 5 ms (loan.go). It then delays only reads of the
// same user and a similar length.
//
// A small request for single keys takes no slot, and the memory for a small response comes with its request. So a get
// of a small value and a lease renewal wait in no queue, and a small put only in the queue for writes.
//
// # Costs are counted, not predicted
//
// A read adds each key to its ResponseMemory. If that finds no room, the read releases everything, waits for up to twice
// as much, and begins again. A write carries limits for its response and its work: generous limits if it is alone, and
// otherwise small limits. If it exceeds them, all members reject it, and it queues again with larger limits. A response
// above a third of the member's memory is refused without a wait, with an error that names the limit.
//
// # When memory is short
//
// Connections and arriving requests cannot wait: they fit or are refused at once. A user's responses leave about 3 %
// of the request memory for them, so a larger burst of the same user is refused in part. A new watcher waits for 4 s.
// For a request that finds no room, the member reclaims memory (reclaim.go):
//
//  1. It ends streams whose clients have not read or sent for 3 s, the largest first. It closes such a connection only
//     if that frees nothing. While there is room, a gRPC client may leave a stream unread for any time.
//  2. If another user holds more than twice what the one that asks would hold, it loses its largest connections. For a
//     request that can wait, this happens only after its line has stood still for 1 s, or up to 10 s for a large one.
//
// The number of connections is divided by the second rule, too. Root and unauthenticated clients also replace their own
// connections, so that an administrator can always log in. This applies only while authentication is enabled:
// otherwise each certificate or IP address is an ordinary user. The operator and probes use other ports.
//
// Watchers share their events, so these belong to no user. Without room for them, watchers fall behind and read the
// events from the store later.
//
// Package grpclimit connects a gRPC server to all this, and http.go the HTTP server.
package admission
