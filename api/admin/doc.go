// Package admin is the interface between the operator and a member: the member's status and the few requests that
// change the membership, as JSON over HTTP on the admin port. It has the types, the handler and the client, and imports
// no other package of the member.
//
// The metrics port serves a read-only part of it to people's tools: the status, and the recent history (Activity).
//
// Observation.Verdict derives from the reports whether a cluster has a quorum. The operator and all tools use it.
package admin
