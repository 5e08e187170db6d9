package auth

import (
	"slices"
	"strings"
)

// Managed is the set of users and roles that the Kubernetes operator manages. A single change replaces the whole set,
// so a permission that is in both the old and the new set is never missing in between. Other users are not affected.
//
// Each managed user has one role of its own, which holds its permissions. There are two kinds of managed users:
//
//	kind              field    user name     role name            password
//	ServiceAccount    Roles    Prefix+"x"    the user's name      none
//	named user        Named    "app"         raftsman:user:app    optional
//
// A ServiceAccount is fully described by its role, so the field Roles stands for both the role and the user.
type Managed struct {
	// Prefix is the name prefix that identifies the users and roles in Roles. No other user or role may have it.
	Prefix string
	// Enabled enables or disables authentication. Enabling adds the root user if it is missing, and grants it the root
	// role.
	Enabled bool
	// Roles is sorted by name. Each role has a user of the same name, which has only that role and no password.
	Roles []Role
	// Named holds the managed users whose names do not have the prefix, sorted by name.
	Named []NamedUser
}

// Managed extracts the managed users and roles from s. intact is false if a manual edit has left a state that a Managed
// cannot express, such as a managed role without its user, or a ServiceAccount with a password.
func (s *State) Managed(prefix string) (m Managed, intact bool) {
	m = Managed{Prefix: prefix, Enabled: s.enabled}
	m.Roles = slices.DeleteFunc(slices.Clone(s.roles), func(r Role) bool { return !m.owns(r.Name) })
	users := slices.DeleteFunc(slices.Clone(s.users), func(u User) bool { return !m.owns(u.Name) })
	intact = slices.EqualFunc(users, m.Roles, func(u User, r Role) bool {
		return u.Name == r.Name && u.hasManagedForm()
	})

	named, namedIntact := s.namedUsers()
	m.Named = named
	return m, intact && namedIntact
}

// hasManagedForm reports whether u looks like a ServiceAccount: it has no password, and only the role of its own name.
func (u *User) hasManagedForm() bool { return u.NoPassword && slices.Equal(u.Roles, []string{u.Name}) }

func (m Managed) owns(name string) bool { return strings.HasPrefix(name, m.Prefix) }

func (m Managed) equal(other Managed) bool {
	sameRoles := slices.EqualFunc(m.Roles, other.Roles, func(a, b Role) bool {
		return a.Name == b.Name && slices.Equal(a.Permissions, b.Permissions)
	})
	return m.Enabled == other.Enabled && sameRoles && slices.EqualFunc(m.Named, other.Named, NamedUser.equal)
}

func (m Managed) ownsUser(u User) bool { return m.owns(u.Name) }

func (m Managed) ownsRole(r Role) bool { return m.owns(r.Name) }

// valid reports whether m is well-formed. All of m.Roles must have the prefix, whereas root, the named users and their
// roles must not.
func (m Managed) valid() bool {
	for _, r := range m.Roles {
		if !m.ownsRole(r) {
			return false
		}
	}
	for _, u := range m.Named {
		if m.owns(u.Name) || m.owns(u.role()) || slices.ContainsFunc(u.Permissions, Permission.invalid) {
			return false
		}
	}

	sorted := ascending(m.Named, func(u NamedUser) string { return u.Name })
	return sorted && !m.owns(Root) && validRoles(m.Roles)
}

// setManaged replaces all managed users and roles with m. tokenKey is used only to enable authentication.
func (s *State) setManaged(m Managed, tokenKey string) error {
	if !m.valid() {
		return ErrInvalidChange
	}

	s.replaceNamed(m.Named)
	s.replaceManaged(m)
	if m.Enabled {
		_ = s.addUser(User{Name: Root, NoPassword: true}) // fails only if the user exists
		s.User(Root).grant(Root)
		return s.enable(tokenKey)
	}
	if s.enabled {
		s.disable()
	}
	return nil
}

// replaceManaged replaces the users and roles that have m.Prefix. Tokens are tied to User.Number. An unchanged user
// keeps its number, so its tokens stay valid. Any other user gets the current auth revision as a new number.
func (s *State) replaceManaged(m Managed) {
	// wanted is a State only so that its Role method can look up names.
	wanted := State{roles: m.Roles}
	s.deleteRoles(func(name string) bool { return m.owns(name) && wanted.Role(name) == nil })

	var users []User
	var roles []Role
	for _, r := range m.Roles {
		u := s.User(r.Name)
		if u == nil || !u.hasManagedForm() {
			u = &User{Name: r.Name, Number: s.revision, NoPassword: true, Roles: []string{r.Name}}
		}
		users = append(users, *u)
		roles = append(roles, newRole(r.Name, r.Permissions))
	}

	// Names with the same prefix are adjacent in the sorted lists, so the new entries go where the old entries were.
	firstUser, _ := s.findUser(m.Prefix)
	s.users = slices.DeleteFunc(s.users, m.ownsUser)
	s.users = slices.Insert(s.users, firstUser, users...)

	firstRole, _ := s.findRole(m.Prefix)
	s.roles = slices.DeleteFunc(s.roles, m.ownsRole)
	s.roles = slices.Insert(s.roles, firstRole, roles...)
}
