// Package health decides whether a member is healthy and ready. It serves the result to Kubernetes probes and
// monitoring tools over HTTP, with etcd's paths and formats: /livez and /readyz with named checks, /health, and
// /version.
//
// # Health
//
// Health is measured end to end. Twice a second, the member starts a linearizable read. The member's "wait" is the age
// of that read while it is unfinished, or the age of the oldest unfinished log write. Network, disk and CPU faults all
// show up in this one number.
//
// A member becomes unhealthy when its wait reaches 3 s, which is longer than an election. It is healthy again once the
// wait has stayed below 1 s for 2 s. All these times scale with the election timeout if that is above 1 s.
//
// # When clients should fail over
//
// Members exchange their latest waits and round-trip times (transport.Contact). An unhealthy member compares its own
// wait with the other voters' waits, to decide whether its clients would be better off elsewhere:
//
//	own wait  other voters      conclusion                 ready                       clients
//	3 s       0 s, 0 s          others serve               no                          are sent away 4 s later
//	3 s       silent, 0 s       others serve               no                          are sent away 4 s later
//	3 s       silent, silent    they may be a quorum       no                          are sent away 4 s later
//	3 s       2.5 s, 2.8 s      all are slow               until its read waits 7 s    stay
//	3 s       stopped, stopped  there is no quorum         until its read waits 7 s    stay
//
// The comparison prevents a fault that affects all members from removing every endpoint from the Service. Becoming
// unready does not affect connected clients, so it happens early. Sending clients away fails their running writes and
// Lock calls, so it is delayed until their requests would time out anyway. A disk that stalls for 5 s therefore only
// delays the clients.
//
// Package gate sends the clients away. Only package raft moves leadership (see its placement.go).
package health
