// Package node assembles one member, starts it and stops it. The work is done by the packages below it:
//
//	config       settings and their checks
//	certs        TLS on all ports
//	storage      data directory, log and store: opening, repair, free space
//	runner       the goroutines of the replica; offers the replicated log to the other packages
//	transport    connections to the other members
//	snapshot     transfer of a store's state between members
//	membership   bootstrap and changes of the membership
//	lease        expiry and renewal of leases
//	compactor    automatic compaction
//	watch        events for watchers
//	health       readiness, probes and metrics
//	clientport   gRPC and HTTP for clients, with the services of etcdapi
//	admin/server the operator's endpoint
//
// # Start and stop
//
// Start checks flags, certificates, the limit of open files, ports and names before it touches the data directory. Then
// the store opens, and then the log. A damaged store is replaced while the member votes and keeps the log. Any other
// damage means that the member must be replaced: under an operator it keeps running with only its admin and metrics
// ports, and reports the damage there.
//
// Stop works in the opposite order: the member reports not ready, transfers leadership and drains clients. Then it
// stops the goroutines and closes connections and disk.
//
// # File descriptors
//
// The log and the store cannot work without file descriptors, and clients decide how many connections they open. So
// each port accepts a bounded number of connections, and the store keeps a bounded number of files open (package
// listen). If the process still runs out of descriptors, the store waits and retries.
//
// # Requests that only the leader can serve
//
// Followers forward lease renewals, requests for the remaining time of leases, and membership changes to the
// leader's peer port (etcdapi/leader.go), where only members can connect and clients cannot use up the connections. The
// follower cancels a forwarded request when the leader changes, since a leader that hangs does not respond. It then
// sends lease requests to the next leader. It does the same with a membership change, but only if the change certainly
// has not started.
package node
