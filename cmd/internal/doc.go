// Package internal holds the code that only the command-line programs use. The packages node and controllers do not
// depend on it.
//
//	local    starts, bootstraps and stops a cluster of processes on one machine, for `raftsman local`
//	page     serves the live page, a web UI that shows a cluster, for `raftsman local` and `kubectl raft ui`
//	status   the status screen and its checks, for `raftsman status` and `kubectl raft status`
//	usage    shows storage usage by key prefix, for `raftsman usage` and `kubectl raft usage`
//	revert   reverts keys to an earlier state, for `raftsman revert` and `kubectl raft revert`
//	kube     reads and changes a RaftCluster and reaches its members from outside Kubernetes, for `kubectl raft`
//	settings a member's configuration from flags, variables and etcd's configuration file, for `raftsman node`
//	help     groups commands and flags in --help, and builds the errors for unknown commands
//	input    the rules for all flag values: spaces, empty values, and one parser for each kind of value
//	output   the --output flag, exit codes, confirmation prompts, and the formatting of sizes and durations
//	process  sets up logging, the memory limit and signal handling for a member or the operator
//	release  the version number shared by all programs
//
// Only kube may import Kubernetes clients and types, because the other packages are linked into the raftsman binary.
package internal
