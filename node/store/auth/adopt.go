package auth

import (
	"fmt"
	"slices"
	"strings"

	"raftsman.dev/node/store/limit"
)

// Adopt is Restore for the users and roles of etcd, whose versions have accepted more than this package does. It leaves
// out what a state cannot hold, and returns a sentence about each such thing. That never permits more than etcd has,
// because permissions only allow, and a caller without a user may do nothing.
//
// It modifies users and roles. The error is limit.ErrAuthBytes, or says that two have the same name.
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

	// With the revision 0 the result would pass for the state of a new cluster, which a store does not write.
	s, err := Restore(max(revision, 1), tokenKey, keptUsers, keptRoles)
	if err != nil {
		return nil, nil, err
	}

	// Adding root would admit every certificate with that name, and disabling authentication would admit everyone.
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

// usableName reports whether requests and responses can contain a name. Their strings must be UTF-8, which etcd before
// 3.7 has not checked.
func usableName(name string) bool {
	return name != "" && len(name) <= limit.NameBytes && strings.ToValidUTF8(name, "") == name
}

func (a *adoption) acceptsName(kind, name string) bool {
	if !usableName(name) {
		a.note("%s %.64q is left out: a name must be UTF-8, and have 1 to %d bytes", kind, name, limit.NameBytes)
	}
	return usableName(name)
}

// permissions returns those permissions of a role that a state can hold.
func (a *adoption) permissions(r Role) (kept []Permission) {
	positions := map[Permission]int{} // in kept, by the keys without the access
	for _, p := range r.Permissions {
		keys := Permission{Key: p.Key, End: p.End}
		i, repeated := positions[keys]

		switch {
		case p.invalid():
			// That includes the empty key: etcd sorts it after all others, so the range from it is not "everything".
			a.note("the permission of role %.64q from %.64q to %.64q is left out: it allows nothing, in etcd too",
				r.Name, p.Key, p.End)
		case max(len(p.Key), len(p.End)) > limit.BoundBytes:
			a.note("the permission of role %.64q from %.64q to %.64q is left out: a bound has more than %d bytes",
				r.Name, p.Key, p.End, limit.BoundBytes)
		case repeated: // etcd can list the same keys twice, and a revocation would remove only one of the two here
			kept[i].Access |= p.Access
		default:
			positions[keys] = len(kept)
			kept = append(kept, p)
		}
	}
	return kept
}

// user returns a user without the password and the roles that a state cannot hold.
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

	// Keep the roles that allow most: root, and then those with permissions.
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
