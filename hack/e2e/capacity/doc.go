// Command capacity checks that Raftsman serves the large requests that etcd serves with the same memory. Run it with
// `make capacity`, as root on Linux.
//
// Each row of its table is a legitimate request (rows.go). etcd gets it in growing sizes, under memory limits of
// 256 MiB and 1 GiB, until it fails. Raftsman then gets every size that etcd has served, and at least the smallest. A
// request is served if its response is complete within a minute, without a retry, and no member has exited. The command
// fails if etcd serves a size that Raftsman does not, or if etcd serves nothing at all.
//
// The comparison favours etcd. It keeps only a few log entries in memory, and is restarted before each request, so that
// it has no garbage from earlier ones. Raftsman has its default settings, and is restarted only after it has exited.
// Both use TLS.
//
// The flags:
//
//	--rows 'delete|revoke'  only the rows whose names match
//	--memory 256            only this limit, in MiB
//	--members 3             three members of each in place of one, for three times the CPU time
//
// etcd gives up on a write after seven seconds, so it serves less on a busy machine.
package main
