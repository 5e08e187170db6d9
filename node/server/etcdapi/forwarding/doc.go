// Package forwarding passes the requests that only the leader can serve from a follower to the leader: lease renewals,
// requests for a lease's TTL, and membership changes.
//
// The requests travel as gRPC calls over the peer port, to a server that has only these methods (Servers).
// ServeOrForward decides where a request is served, and whether it is retried after a leader change.
package forwarding
