// Package health decides whether a member is healthy and ready. It serves the result to Kubernetes probes and
// monitoring tools over HTTP, with etcd's paths and formats: /livez and /readyz with named checks, /health, and
// /version.
//
// # Health
//
// Health is what a member achieves. Twice a second it begins a linearizable read. Its wait is the age of that read
// while it is unfinished, or of the oldest unfinished write to its log. Faults of a link, a disk or a processor show in
// this one figure.
//
// A member becomes unhealthy when its wait reaches 3 s, which is longer than an election. It is healthy again once the
// wait has stayed below 1 s for 2 s. All these times grow with an election timeout above 1 s.
//
// # Where clients are served best
//
// Members send each other their latest waits and round trips (transport.Contact). An unhealthy member compares:
//
//	own wait  other voters      conclusion                 ready                       clients
//	3 s       0 s, 0 s          others serve               no                          are sent away 4 s later
//	3 s       silent, 0 s       others serve               no                          are sent away 4 s later
//	3 s       silent, silent    they may be a quorum       no                          are sent away 4 s later
//	3 s       2.5 s, 2.8 s      all are slow               until its read waits 7 s    stay
//	3 s       stopped, stopped  there is no quorum         until its read waits 7 s    stay
//
// The comparison keeps a fault of all members from emptying the Service. Becoming unready costs the connected clients
// nothing, so it happens early. Sending them away fails their running writes and Lock calls, so it waits until their
// requests would time out anyway. A disk that stalls for 5 s only makes them wait.
//
// Package gate sends the clients away. Package raft alone moves leadership (placement.go).
package health
