package model

import (
	"slices"
	"strings"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// TLS is the state of the cluster's certificates and client TLS mode. Package authority computes it, and makes its
// changes independently of the planner's steps, because certificates must be renewed no matter what the planner is
// waiting for.
type TLS struct {
	// These are the client port's TLS mode at two stages of a change. PublishedClients is the mode that the operator
	// has written to the members' Secret. Clients is the mode that all members have last reported. Each is empty if it
	// is unknown.
	PublishedClients, Clients api.TLSMode
	// Authentication is the setting that the members should have.
	Authentication Authentication
	// Pending explains why the spec is not in force yet. Refusal does the same if the user must intervene. Status
	// becomes status.tls, and Passwords describes the users' passwords.
	Pending, Refusal string
	Status           api.TLSStatus
	Passwords        Passwords
	// Revoking explains why members may still accept a certificate that the spec revokes. It is empty if no member
	// does.
	Revoking string
	// Unreadable is true if the Secrets could not be read, so that Revoking is unknown.
	Unreadable bool
}

// Authentication specifies whether the members should authenticate clients and enforce their permissions.
type Authentication int

const (
	// AuthenticationUnknown means that the Secrets have not been written yet, or could not be read.
	AuthenticationUnknown Authentication = iota
	// AuthenticationOn is the default in every client TLS mode.
	AuthenticationOn
	// AuthenticationOff means that spec.anonymousAccess is true.
	AuthenticationOff
)

// Passwords is the state of the passwords in spec.access.
type Passwords struct {
	// Hashes are the password hashes, keyed by user. The map is nil if they cannot be read. A user's hash is empty
	// until the password's Secret has been usable once.
	Hashes map[string]string
	// Problem explains why a hash does not match the password in its Secret.
	Problem string
}

// Warn appends problem to status.tls.problem.
func (t *TLS) Warn(problem string) {
	const maxBytes = 2000
	all := strings.TrimPrefix(t.Status.Problem+"; "+strings.ReplaceAll(problem, "\n", "; "), "; ")
	t.Status.Problem = admin.Shorten(all, maxBytes)
}

// Refuse is like Warn, for a problem that keeps the spec from taking effect until the user intervenes.
func (t *TLS) Refuse(problem string) {
	t.Warn(problem)
	t.Refusal = t.Status.Problem
}

// PolicyOutdated reports whether the NetworkPolicy still has to be applied or deleted.
func (o Observation) PolicyOutdated() bool {
	return slices.ContainsFunc(o.Outdated, func(object OutdatedObject) bool { return object.Kind == "NetworkPolicy" })
}
