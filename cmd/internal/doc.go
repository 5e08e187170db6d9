// Package internal holds what the commands use, but packages node and controllers do not.
//
//	local    starts, bootstraps and stops a cluster of processes on one machine, for `raftsman local`
//	page     the live page: shows a cluster in a browser, for `raftsman local` and `kubectl raft ui`
//	status   the status screen and its checks, for `raftsman status` and `kubectl raft status`
//	usage    the tree of what fills a store, for `raftsman usage` and `kubectl raft usage`
//	revert   sets keys back to an earlier state, for `raftsman revert` and `kubectl raft revert`
//	kube     reads and changes a RaftCluster and reaches its members from outside Kubernetes, for `kubectl raft`
//	help     groups in --help, and the errors for unknown commands
//	output   the flag --output, exit codes, confirmations, sizes and times
//	process  the log, the memory limit and the signals of a member and of the operator
//	release  the version of all programs
//
// Only kube may import Kubernetes' clients and types, because raftsman links the other packages.
package internal
