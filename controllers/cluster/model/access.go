package model

import (
	"cmp"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
)

// Users converts the entries of spec.access into users: one user for each ServiceAccount and each named user, with one
// permission for each key prefix.
func Users(entries []api.AccessEntry) (users []admin.User) {
	for _, e := range entries {
		name := cmp.Or(e.User, pki.ServiceAccount{Namespace: e.Namespace, Name: e.ServiceAccount}.User())
		u := FindOrAdd(&users, admin.User{Name: name}, func(u admin.User) bool { return u.Name == name })
		for _, prefix := range e.Prefixes {
			p := FindOrAdd(&u.Permissions, admin.Permission{Prefix: prefix},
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

// WantedAccess returns the SetAccess action for the desired users. The action is addressed to a member that has just
// reached a quorum, so that the member's report is current. known is false if there is no such member, or if the action
// would remove passwords merely because their hashes cannot be read.
//
// The action disables authentication only for AuthenticationOff.
func WantedAccess(want Spec, seen Observation) (action SetAccess, known bool) {
	p, known := seen.Leader()
	if !known {
		p, known = Find(seen.Pods, func(p Pod) bool { return seen.IsMember(p) && p.Report.Quorate })
	}
	if !known || p.Report.Access == nil || LacksHashes(want, seen) {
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

// LacksHashes reports whether the spec has passwords whose hashes could not be read.
func LacksHashes(want Spec, seen Observation) bool {
	return want.HasPasswords && seen.TLS.Passwords.Hashes == nil
}

// InForce reports whether the addressed member already has the users and the authentication setting of a.
func (a SetAccess) InForce() bool {
	return *a.Pod.Report.Access == admin.AccessStatus{
		Enabled:     a.Access.Enabled,
		UsersDigest: admin.UsersDigest(a.Access.Users),
	}
}
