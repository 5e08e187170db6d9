// Package node assembles a Raftsman member from its components, and starts and stops it. The components are in the
// following subpackages:
//
//	config       settings, and the sizes that are derived from the memory limit
//	server       everything that listens: the etcd API, the operator's endpoint, probes and metrics
//	convert      the conversion, which starts a cluster on the files of a stopped etcd cluster
//	migrate      the migration, which copies a running etcd or Raftsman cluster into a new cluster
//	standby      following another cluster through its archive, and the promotion
//	backup       backups, the archive and restores
//	replication  the replicated log: the replica, its goroutines, peer connections, snapshots and membership
//	store        keys, users, watchers, leases and automatic compaction
//	disk         the write-ahead log and the data directory
//	raft         the consensus core
//	outcome      the errors that a request can end with
//	logging      warnings, and logging of persistent faults
//	progress     the progress of long operations, as a bar on a terminal or as lines in a log
//	shell        quoting for commands that are suggested in messages
//	wait         sleeping for a duration, and waiting for a notification
//	metrics      histograms, and the registry in which each package declares its metrics
//	version      the cluster version, which lets members of two releases work together
//
// Each package imports only the packages below it in this list. Packages sim and nodetest run members for tests, and
// package integration contains the tests that start real members. Package compatibility tests this build against data
// recorded from every release.
//
// # Starting and stopping
//
// Start checks the flags, certificates, open file limit, ports and host names before it touches the data directory. It
// then opens the store, and then the log. An unusable store is replaced while the member continues to vote and to
// replicate the log, unless the store is the last copy of the data. Any other damage prevents the member from starting.
// Under the operator, such a member keeps running with only its admin and metrics ports, and reports the damage there.
// Package repair handles damage that is found while the member is running.
//
// Stop works in the opposite order. The member reports that it is not ready, transfers leadership and drains its
// clients. It then stops its goroutines, and closes its connections and files.
//
// # File descriptors
//
// The log and the store need file descriptors, but clients control how many connections they open. Therefore each port
// accepts a bounded number of connections, and the store keeps a bounded number of files open (see package listen). If
// the process still runs out of descriptors, the store waits and retries.
//
// # Requests that only the leader can serve
//
// Followers forward lease renewals, lease TTL queries and membership changes to the leader (see package etcdapi). They
// use the leader's peer port, where only members can connect and clients cannot exhaust the connections. When the
// leader changes, the follower cancels the forwarded request, because a hung leader would never respond. It then
// retries a lease request at the new leader. It retries a membership change only if the change has definitely not
// started.
package node
