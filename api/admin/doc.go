// Package admin defines the API through which the operator manages a member. It consists of the member's status and a
// few requests, such as membership changes, sent as JSON over HTTP to the admin port. The package contains the types,
// the handler and the client, and imports none of the member's packages.
//
// The metrics port serves a read-only subset of the API for command-line tools and dashboards: the status, and the
// member's recent history (Activity).
//
// Observation.Verdict decides from the members' statuses whether a cluster has a quorum. The operator and all tools
// share this logic.
package admin
