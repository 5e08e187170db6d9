package plan

import (
	"cmp"
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
)

// This file keeps the members' users, permissions and authentication setting in line with spec.access. The operator
// sends the whole desired state to one member in a SetAccess request. The state is "in force" once that member reports
// the same digest of the users. In all functions, want is derived from the spec, and seen is the observed state.

// Users converts the entries of spec.access into users: one user for each ServiceAccount and each named user, with one
// permission for each key prefix.
func Users(entries []api.AccessEntry) (users []admin.User) {
	for _, e := range entries {
		name := cmp.Or(e.User, pki.ServiceAccount{Namespace: e.Namespace, Name: e.ServiceAccount}.User())
		u := findOrAdd(&users, admin.User{Name: name}, func(u admin.User) bool { return u.Name == name })
		for _, prefix := range e.Prefixes {
			p := findOrAdd(&u.Permissions, admin.Permission{Prefix: prefix},
				func(p admin.Permission) bool { return p.Prefix == prefix })
			// An entry grants Read, Write or both. Several entries for one prefix add up.
			p.Read = p.Read || e.Permission != api.PermissionWrite
			p.Write = p.Write || e.Permission != api.PermissionRead
		}
	}
	return users
}

// WithPasswords returns users with their password hashes filled in. It omits root if root has no password, because the
// operator manages nothing else about that user.
func WithPasswords(users []admin.User, hashes map[string]string) (all []admin.User) {
	for _, u := range users {
		u.PasswordHash = hashes[u.Name]
		if u.Name != api.RootUser || u.PasswordHash != "" {
			all = append(all, u)
		}
	}
	return all
}

// findOrAdd returns a pointer to the first element of list for which is returns true. If there is none, it first
// appends added.
func findOrAdd[T any](list *[]T, added T, is func(T) bool) *T {
	i := slices.IndexFunc(*list, is)
	if i < 0 {
		i = len(*list)
		*list = append(*list, added)
	}
	return &(*list)[i]
}

// updateAccess is the rule that sets the members' users and enables or disables authentication. It precedes the rules
// that may wait, because it may revoke access. It is a housekeeping step (see Step.Housekeeping), so its failure does
// not block the later rules.
func updateAccess(want Spec, seen Observation) (Step, bool) {
	if !seen.Persisted.Initialized {
		return Step{}, false
	}

	action, known := wantedAccess(want, seen)
	if !known || seen.isDeferred(SetAccess{}) || action.inForce() {
		return Step{}, false
	}

	s := Step{Action: action, Reason: api.ReasonUpdatingAccess, Operation: seen.Persisted.Operation.Name()}
	enabled := action.Access.Enabled
	switch {
	case enabled == action.Pod.Report.Access.Enabled:
		s.Message = "updating the users and permissions of spec.access"
	case enabled:
		s.Message = "enabling authentication"
	default:
		s.Message = "disabling authentication, because spec.anonymousAccess is true"
	}

	return s, true
}

// wantedAccess returns the SetAccess action for the desired users. The action is addressed to a member that has just
// reached a quorum, so that the member's report is current. known is false if there is no such member, or if the action
// would remove passwords merely because their hashes cannot be read.
//
// The action disables authentication only for AuthenticationOff.
func wantedAccess(want Spec, seen Observation) (action SetAccess, known bool) {
	p, known := seen.Leader()
	if !known {
		p, known = find(seen.Pods, func(p Pod) bool { return seen.isMember(p) && p.Report.Quorate })
	}
	if !known || p.Report.Access == nil || lacksHashes(want, seen) {
		return SetAccess{}, false
	}

	access := admin.Access{
		Enabled: p.Report.Access.Enabled,
		Users:   WithPasswords(want.Users, seen.TLS.Passwords.Hashes),
	}
	switch {
	case want.HasPasswords, seen.TLS.Authentication == AuthenticationOn:
		access.Enabled = true
	case seen.TLS.Authentication == AuthenticationOff:
		access.Enabled = false
	}
	return SetAccess{Pod: p, Access: access}, true
}

// lacksHashes reports whether the spec has passwords whose hashes could not be read.
func lacksHashes(want Spec, seen Observation) bool {
	return want.HasPasswords && seen.TLS.Passwords.Hashes == nil
}

// needsAuthentication reports whether permissions must be enforced before the cluster serves clients. That is assumed
// while the setting is unknown.
func needsAuthentication(want Spec, seen Observation) bool {
	return want.HasPasswords || seen.TLS.Authentication != AuthenticationOff
}

// inForce reports whether the addressed member already has the users and the authentication setting of a.
func (a SetAccess) inForce() bool {
	return *a.Pod.Report.Access == admin.AccessStatus{
		Enabled:     a.Access.Enabled,
		UsersDigest: admin.UsersDigest(a.Access.Users),
	}
}

// exceedsAccess reports whether opening the cluster to clients could give a client more access than the spec allows.
// That is the case if authentication is still disabled, or if a restore has brought back the users of an earlier spec.
func exceedsAccess(want Spec, seen Observation, leader Pod) bool {
	enabled := leader.Report.Access != nil && leader.Report.Access.Enabled
	if !enabled {
		return needsAuthentication(want, seen)
	}
	action, known := wantedAccess(want, seen)
	return !known || !action.inForce()
}

// accessControl computes the AccessControlled condition. It is True if the members enforce exactly the permissions in
// the spec. Otherwise, the first matching case explains why they do not.
func accessControl(want Spec, seen Observation) (is metav1.ConditionStatus, reason, message string) {
	action, known := wantedAccess(want, seen)
	switch {
	case lacksHashes(want, seen), seen.TLS.Unreadable:
		return metav1.ConditionUnknown, api.ReasonUpdatingAccess,
			"access is not fully updated until the operator can read and write its Secrets: see status.tls.problem"
	case !known:
		return metav1.ConditionUnknown, api.ReasonUpdatingAccess,
			"no member with a quorum reports its users and permissions"
	case !action.Access.Enabled && !action.Pod.Report.Access.Enabled:
		return describeOpenAccess(seen.TLS.Authentication)
	case seen.TLS.Passwords.Problem != "":
		return metav1.ConditionFalse, api.ReasonUpdatingAccess, seen.TLS.Passwords.Problem
	case !action.inForce():
		deferred, _ := seen.findDeferred(SetAccess{})
		return metav1.ConditionFalse, api.ReasonUpdatingAccess,
			"the members do not enforce the permissions in the spec yet" + withReason(deferred.Refusal)
	case seen.TLS.Revoking != "":
		return metav1.ConditionFalse, api.ReasonUpdatingAccess, seen.TLS.Revoking
	case seen.TLS.PublishedClients == api.TLSDisable && !want.HasPasswords:
		return metav1.ConditionFalse, api.ReasonUpdatingAccess,
			"authentication is enabled, but backups and the clients in the spec cannot log in while tls.clients is " +
				"Disable: add an access entry with user: root and a password, set tls.clients to Allow, " +
				"or set anonymousAccess"
	}

	const enforced = "the members authenticate clients and enforce their permissions; "
	if want.NoSigner != "" {
		message = fmt.Sprintf("any ServiceAccount in spec.access gets its certificate in the Secret "+
			"%s-client.NAMESPACE.SERVICEACCOUNT, because %s", want.Name, want.NoSigner)
		return metav1.ConditionTrue, api.ReasonSecrets, enforced + message
	}

	message = "any ServiceAccount in spec.access gets its certificates from the signer " + api.SignerName
	return metav1.ConditionTrue, api.ReasonPodCertificates, enforced + message
}

// describeOpenAccess computes the AccessControlled condition of a cluster whose authentication stays disabled.
func describeOpenAccess(setting Authentication) (is metav1.ConditionStatus, reason, message string) {
	if setting == AuthenticationOff {
		return metav1.ConditionFalse, api.ReasonNotEnforced,
			"every client that can connect has full access, because spec.anonymousAccess is true"
	}
	return metav1.ConditionUnknown, api.ReasonUpdatingAccess, "authentication waits for the operator's Secrets"
}
