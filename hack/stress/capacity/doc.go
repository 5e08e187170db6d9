// Command capacity checks that a member serves responses of a third of its memory, and names the limit above that. Run
// it with `make bench RUN=capacity`, as root on Linux.
//
// Each row is a legitimate request (rows.go), sent over TLS to a member with default settings and a memory limit of
// 256 MiB, and then of 1 GiB. In its promised size it must be served: its response is complete within a minute, without
// a retry. Half as large again, it may also be refused with an error that names the limit; watchers get etcd's
// "too many requests". No member may exit.
//
// The flags, as in `make bench RUN=capacity FLAGS='--memory 256'`:
//
//	--rows 'delete|revoke'  only the rows whose names match
//	--memory 256            only this limit, in MiB
//	--members 3             three members in place of one, for three times the CPU time
package main
