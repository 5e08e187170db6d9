package auth

import (
	"slices"
	"strings"
)

// NamedRolePrefix is followed by the user's name to form the name of a NamedUser's role. This role also identifies the
// user as managed, because etcd's snapshot format has no other place for such a flag.
const NamedRolePrefix = "raftsman:user:"

// NamedUser is a user that the Kubernetes operator manages under a freely chosen name. The operator's other users are
// recognized by a name prefix (Managed.Prefix), whereas a named user is recognized by a role of its own. For example,
// the user "app" gets the role "raftsman:user:app", which holds its permissions. A NamedUser replaces any existing user
// with that name.
type NamedUser struct {
	Name string
	// Hash is the bcrypt hash of the password; "" if the user has none.
	Hash        string
	Permissions []Permission
}

func (n NamedUser) role() string { return NamedRolePrefix + n.Name }

func (n NamedUser) equal(other NamedUser) bool {
	return n.Name == other.Name && n.Hash == other.Hash && slices.Equal(n.Permissions, other.Permissions)
}

// user returns n as a User with the given User.Number. The user has only its own role, except that root also has the
// root role.
func (n NamedUser) user(number uint64) User {
	u := User{
		Name:       n.Name,
		Number:     number,
		NoPassword: n.Hash == "",
		Hash:       n.Hash,
		Roles:      []string{n.role()},
	}
	if n.Name == Root {
		u.grant(Root)
	}
	return u
}

// describes reports whether u, which may be nil, has the password and the roles that n specifies.
func (n NamedUser) describes(u *User) bool {
	want := n.user(0)
	return u != nil && u.Hash == want.Hash && u.NoPassword == want.NoPassword && slices.Equal(u.Roles, want.Roles)
}

// namedUsers returns a NamedUser for each role with NamedRolePrefix. intact is false if one of the users is missing or
// has other roles.
func (s *State) namedUsers() (all []NamedUser, intact bool) {
	intact = true
	for _, r := range s.roles {
		name, isNamed := strings.CutPrefix(r.Name, NamedRolePrefix)
		if !isNamed {
			continue
		}

		n := NamedUser{Name: name, Permissions: r.Permissions}
		u := s.User(name)
		if u != nil {
			n.Hash = u.Hash
		}
		all = append(all, n)
		intact = intact && n.describes(u)
	}
	return all, intact
}

// replaceNamed replaces the named users and their roles with wanted. A user whose password and roles are unchanged
// keeps its tokens. Any other user gets the current auth revision as its User.Number, which invalidates its tokens. The
// root user cannot be deleted, and loses its password instead.
func (s *State) replaceNamed(wanted []NamedUser) {
	before, _ := s.namedUsers()
	removed := map[string]bool{} // keyed by role name
	for _, n := range before {
		removed[n.role()] = true
	}
	for _, n := range wanted {
		delete(removed, n.role())
	}

	s.deleteRoles(func(name string) bool { return removed[name] })
	s.users = slices.DeleteFunc(s.users, func(u User) bool { return removed[NamedRolePrefix+u.Name] })
	if removed[NamedRolePrefix+Root] {
		s.putUser(User{Name: Root, Number: s.revision, NoPassword: true, Roles: []string{Root}})
	}

	for _, n := range wanted {
		s.putRole(newRole(n.role(), n.Permissions))
		if !n.describes(s.User(n.Name)) {
			s.putUser(n.user(s.revision))
		}
	}
}

// putUser adds or replaces a user.
func (s *State) putUser(u User) {
	if i, found := s.findUser(u.Name); found {
		s.users[i] = u
	} else {
		s.users = slices.Insert(s.users, i, u)
	}
}

// putRole adds or replaces a role.
func (s *State) putRole(r Role) {
	if i, found := s.findRole(r.Name); found {
		s.roles[i] = r
	} else {
		s.roles = slices.Insert(s.roles, i, r)
	}
}
