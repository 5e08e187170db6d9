// Command diff sends the same random sequences of client requests to etcd and to a group of three Raftsman members. It
// compares every response, error, event and the final state, field by field.
//
// The oracle is etcd with one member and no data. The generator also uses its responses as the current state, so that a
// sequence depends only on its seed. Each sequence runs on fresh stores, because revisions start at 1 there. Some
// things may differ and are removed before the comparison: cluster and member IDs, terms, lease IDs chosen by the
// server, the remaining TTL of a lease, checksums, tokens, the grouping of events into responses, and the chunks of a
// streamed range.
//
// Sequences also change users and roles, and enable and disable authentication. Each request is sent as root, as a user
// with some permissions, with an invalid token, or with none.
//
// Lock and Campaign wait for the keys before their own. Diff deletes these once the new key exists, so that the request
// returns. Observe reads the leader, changes its value, and reads again.
//
// The first difference ends the run. Diff shrinks the sequence to a short script that can be replayed with --script.
// Add the script to testdata once the difference is fixed: TestScripts runs it on the stores that the previous scripts
// have used, or on fresh ones if the script requires it. A script has one request per line:
//
//	# Fresh stores.
//	# member, request, its fields as protobuf text
//	# /1 is the number of a watch stream, +9 pads the first value to 9 bytes
//	m0 Put key:"a" value:"1"
//	m2 Watch/1 create_request:{key:"a" start_revision:1}
//	m1 Put+1572864 key:"a"
//	# @alice sends the token of this user's last Authenticate, or an invalid token if there was none
//	m0@alice Range key:"a"
//
// The Raftsman members have 128 MiB. Every fifth sequence has thousands of keys and deleted keys, and streams that are
// not read for a while. Cases that need much more data or time are in heavy.script, which runs first unless
// --heavy=false is given. Both use lines that are not single requests:
//
//	m0 Fill*600+9 key:"k"           puts k0 to k599, with values of 9 bytes
//	m0 DeletePrefixes*43 key:"k"    deletes the prefixes k1 to k43 in one transaction
//	m0 GrantMany*9 ID:1 TTL:3600    grants the leases 1 to 9
//	m0 RenewFor*12 ID:1             renews a lease on one stream for 12 s
//	m0 PauseWatch/1                 does not read the stream until a request waits for it
//	m0 CompactNewest                unlike Compact, does not wait for pending events
//	m0 Wait*35                      waits for 35 s
//
// A sequence waits for each response before its next request, so two sequences run in parallel. At the end, diff prints
// a matrix of requests and outcomes. It fails if a reachable outcome occurred too rarely.
//
// Before the sequences, diff compares access. It starts etcd and one member with the same random settings for TLS and
// authentication. Callers with every kind of credential then try every protocol at every port that each process has
// open. None may get a power on Raftsman that it lacks on etcd, and a legitimate caller may lose none. OPS=0 runs only
// this part.
//
// Run it with `make diff`. OPS=100000 sets the number of requests, SEED=N repeats a run, and FLAGS passes other flags,
// which FLAGS=--help lists.
package main
