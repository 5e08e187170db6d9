// Package admission decides which client may use how much of a member's memory. One Quota covers connections, requests
// from their first byte on, responses until their last byte is written, watchers, and the events that wait for them.
//
//	admission  the quota, the account of each connection, and the charges of HTTP requests
//	grpcmeter  charges gRPC requests as they arrive, and disconnects clients that make no progress
//	grpclimit  charges the decoding of gRPC requests, and their responses
//
// # Order
//
// Permission first, then reservation, then allocation. Only the bytes that a client sends are charged before its
// permissions are known.
//
// # Shares
//
// A connection belongs to an Identity: the user of its last request, at first that of its certificate. Two rules divide
// the quota between identities.
//
// A reservation must leave a fraction of what its identity holds free (as in the packet buffers of switches: Choudhury
// and Hahne, Dynamic Queue Length Thresholds, 1998). So one identity can use most of the quota, but not all. The
// fraction is largest for memory that is kept for long, and smallest for a connection that holds little. Large
// responses therefore cannot block the small requests of their own identity.
//
// If there is no room, the identity that holds the most loses connections, as long as it holds more than the one that
// asks. Root may hold eight times as much as a user, and a user eight times as much as all callers without a user
// together. The number of connections is divided in the same way. Root and callers without a user also displace their
// own connections, so that an administrator can always connect and log in. The operator and the kubelet's probes use
// other ports, which the quota does not cover.
//
// # Waiting
//
// Arriving bytes cannot wait, because they would block their connection. A response can. It grows in a Reservation; if
// that finds no room, the request releases it, measures the whole response, and waits for all of it. No request
// waits with a part of its response, and the waiting requests of an identity hold at most a quarter of the quota, so
// they cannot block each other. A request that waits displaces others only after a delay that grows with its size:
// their responses are probably being sent. Only a response above MaxResponseBytes is refused (TooLargeError).
//
// Writes also wait at a Gate for their turn in the log.
//
// # The heap
//
// Charges are estimates, and log and store take more memory at times than is planned for them. So the quota also
// follows the memory of the process (FollowHeap). This affects only identities that hold much:
//
//   - The live memory that each garbage collection finds beyond the plan counts as used. So does what is reserved and
//     not allocated yet. A reservation that is large by itself waits for a recent measurement.
//   - While the process exceeds Go's memory limit, their responses and their reading wait for the collector.
//   - They lose connections if the live memory is close to the limit, or if the collector starves the applier.
//
// # Processors
//
// Each identity also has a turn.Share, in which its scans and its large writes take turns, and which paces its reads,
// writes, frames and messages.
//
// # Events
//
// Watchers share their events, so these belong to no identity. The watch hub queues more only while the quota has room
// (RoomForEvents). Otherwise its watchers fall behind, and read the events from the store later.
package admission
