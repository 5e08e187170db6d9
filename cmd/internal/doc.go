// Package internal holds what the commands use, but a member and the operator do not. It has no code of its own.
//
//	local  starts, bootstraps and stops a cluster of processes on one machine, for `raftsman local`
//	page   the live page: shows a cluster in a browser, for `raftsman local` and `kubectl raft ui`
package internal
