// Package health decides whether a member is healthy and ready. It serves the result to Kubernetes probes and
// monitoring tools over HTTP, with etcd's paths and formats: /livez and /readyz with named checks, /health, and
// /version.
//
// # Health
//
// Health is what a member achieves. Twice a second it begins a linearizable read. Its wait is the greatest of:
//
//   - the age of that read while it is unfinished,
//   - the age of the oldest unfinished write to its log,
//   - the time for which renewals of leases have waited for the leader without any answer,
//   - the time for which all its checks have been late for lack of CPU time.
//
// Every fault of a link, a disk or a processor that clients would notice shows in this one figure.
//
// A member becomes unhealthy when its wait reaches 3 s, which is longer than an election. It is healthy again once the
// wait has stayed below 1 s for 2 s. All these times grow with an election timeout above 1 s.
//
// # Where clients are served best
//
// Members send each other their latest waits and round trips (transport.Contact). An unhealthy member compares:
//
//	own wait  other voters      conclusion                 ready                       clients
//	3 s       0 s, 0 s          others serve               no                          are sent away
//	3 s       silent, 0 s       others serve               no                          are sent away
//	3 s       silent, silent    they may be a quorum       no                          are sent away, once
//	3 s       2.5 s, 2.8 s      all are slow               while its reads complete    stay
//	3 s       stopped, stopped  there is no quorum         until its read waits 5 s    stay
//
// The comparison keeps a fault of all members from emptying the Service. Package intercept sends the clients away
// (Redirector), and package raft moves leadership (placement.go). A member that is starved of CPU time also accepts
// no new clients. Such a member, and a leader behind a lossy link, start the transfer themselves (handOverLimit).
package health
