package auth

import (
	"fmt"
	"slices"
	"strings"

	"raftsman.dev/node/store/limit"
)

// Adopt is like Restore, but for users and roles imported from etcd, which has accepted inputs that this package
// rejects. It omits whatever a State cannot hold, and returns one note for each omission. The result never permits more
// than etcd did, because permissions can only allow access, and a caller without a user is denied everything.
//
// Adopt modifies its arguments users and roles. It fails with limit.ErrAuthBytes, or if two users or two roles have the
// same name.
func Adopt(revision uint64, tokenKey string, users []User, roles []Role) (_ *State, notes []string, _ error) {
	var a adoption
	var keptRoles []Role
	for _, r := range roles {
		if a.acceptsName("role", r.Name) {
			keptRoles = append(keptRoles, Role{Name: r.Name, Permissions: a.permissions(r)})
		}
	}

	var keptUsers []User
	for _, u := range users {
		if a.acceptsName("user", u.Name) {
			keptUsers = append(keptUsers, a.user(u, keptRoles))
		}
	}

	// With revision 0, the result would look like the state of a new cluster, which the store does not persist.
	s, err := Restore(max(revision, 1), tokenKey, keptUsers, keptRoles)
	if err != nil {
		return nil, nil, err
	}

	// A missing root user is not repaired. Adding root would admit every certificate with that name, and disabling
	// authentication would admit everyone.
	if root := s.User(Root); s.enabled && (root == nil || !root.HasRole(Root)) {
		a.note("authentication stays enabled, although there is no user root with the role root")
	}
	return s, a.notes, nil
}

// adoption collects the notes of Adopt.
type adoption struct{ notes []string }

func (a *adoption) note(format string, args ...any) {
	a.notes = append(a.notes, fmt.Sprintf(format, args...))
}

// usableName reports whether name can appear in requests and responses. Their strings must be valid UTF-8, which etcd
// did not check before 3.7.
func usableName(name string) bool {
	return name != "" && len(name) <= limit.NameBytes && strings.ToValidUTF8(name, "") == name
}

func (a *adoption) acceptsName(kind, name string) bool {
	if !usableName(name) {
		a.note("%s %.64q is left out: a name must be UTF-8, and have 1 to %d bytes", kind, name, limit.NameBytes)
	}
	return usableName(name)
}

// permissions returns the permissions of r that a State can hold.
func (a *adoption) permissions(r Role) (kept []Permission) {
	positions := map[Permission]int{} // index in kept, by key range (Access is zero)
	for _, p := range r.Permissions {
		keys := Permission{Key: p.Key, End: p.End}
		i, repeated := positions[keys]

		switch {
		case p.invalid():
			// This includes an empty start key. etcd sorts the empty key after all others, so such a range does not
			// mean "all keys".
			a.note("the permission of role %.64q from %.64q to %.64q is left out: it allows nothing, in etcd too",
				r.Name, p.Key, p.End)
		case max(len(p.Key), len(p.End)) > limit.BoundBytes:
			a.note("the permission of role %.64q from %.64q to %.64q is left out: a bound has more than %d bytes",
				r.Name, p.Key, p.End, limit.BoundBytes)
		case repeated: // etcd can list a range twice; merge them, or a revocation would remove only one
			kept[i].Access |= p.Access
		default:
			positions[keys] = len(kept)
			kept = append(kept, p)
		}
	}
	return kept
}

// user returns u without any password hash or roles that a State cannot hold.
func (a *adoption) user(u User, roles []Role) User {
	if len(u.Hash) > limit.NameBytes {
		a.note("the password of user %.64q is left out: its hash has more than %d bytes", u.Name, limit.NameBytes)
		u.Hash = ""
	}

	u.Roles = slices.DeleteFunc(u.Roles, func(name string) bool { return !usableName(name) })
	u.Roles = slices.Compact(slices.Sorted(slices.Values(u.Roles)))
	if len(u.Roles) <= limit.UserRoles {
		return u
	}

	// There are too many roles. Prefer root, and then the roles that have permissions.
	rank := map[string]int{}
	for _, r := range roles {
		rank[r.Name] = min(len(r.Permissions), 1)
	}
	rank[Root] = 2
	slices.SortStableFunc(u.Roles, func(x, y string) int { return rank[y] - rank[x] })

	a.note("%d roles of user %.64q are left out, the first being %.64q: a user can have %d",
		len(u.Roles)-limit.UserRoles, u.Name, u.Roles[limit.UserRoles], limit.UserRoles)
	u.Roles = u.Roles[:limit.UserRoles]
	return u
}
