package auth

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"raftsman.dev/node/store/limit"
)

// Errors that State.Apply returns for an invalid change.
var (
	ErrUserExists           = errors.New("user exists")
	ErrUserNotFound         = errors.New("user not found")
	ErrRoleExists           = errors.New("role exists")
	ErrRoleNotFound         = errors.New("role not found")
	ErrEmptyUser            = errors.New("the new user has no name")
	ErrEmptyRole            = errors.New("the new role has no name")
	ErrRoleNotGranted       = errors.New("role is not granted to the user")
	ErrPermissionNotGranted = errors.New("permission is not granted to the role")
	ErrNoRootUser           = errors.New("user root does not exist")
	ErrNoRootRole           = errors.New("user root does not have the role root")
	ErrInvalidChange        = errors.New("invalid change of users or roles")
)

// Op is the kind of a change. The values are part of the log format, and must not change.
type Op uint64

// The operations, with the fields of Change that they use.
const (
	Enable           Op = iota + 1 // TokenKey
	Disable                        // also invalidates all tokens
	AddUser                        // User, Hash, NoPassword
	DeleteUser                     // User
	ChangePassword                 // User, Hash
	GrantRole                      // User, Role
	RevokeRole                     // User, Role
	AddRole                        // Role
	DeleteRole                     // Role
	GrantPermission                // Role, Permission
	RevokePermission               // Role, Permission without Access
	SetManaged                     // Managed, TokenKey; sets the operator's users, through the admin port only
)

// changesUsers reports whether the operation may modify the list of users.
func (op Op) changesUsers() bool {
	return !slices.Contains([]Op{Enable, AddRole, GrantPermission, RevokePermission}, op)
}

// changesRoles reports whether the operation may modify the list of roles.
func (op Op) changesRoles() bool {
	return !slices.Contains([]Op{Enable, Disable, AddUser, DeleteUser, ChangePassword, GrantRole, RevokeRole}, op)
}

// Change is one modification of the users, roles or permissions.
type Change struct {
	Op         Op
	User, Role string
	Hash       string
	NoPassword bool
	Permission Permission
	Managed    Managed
	// TokenKey becomes State.TokenKey if the change enables authentication. The proposer generates it with
	// crypto/rand.Text.
	TokenKey string
}

// Apply returns the state after c, or s itself if c has no effect. It does not check the caller's permissions. It fails
// with one of the errors from ErrUserExists to ErrInvalidChange, or with an error from package limit.
func (s *State) Apply(c *Change) (*State, error) { return new(Encoder).Apply(s, c) }

// Apply is like State.Apply. If it has to encode the new state, it keeps the result for Encode.
func (e *Encoder) Apply(s *State, c *Change) (*State, error) {
	if s.includes(c) {
		return s, nil
	}

	next := &State{
		revision: s.revision + 1,
		enabled:  s.enabled,
		tokenKey: s.tokenKey,
		users:    s.users,
		roles:    s.roles,
	}
	if c.Op.changesUsers() {
		next.users = slices.Clone(s.users)
	}
	if c.Op.changesRoles() {
		next.roles = slices.Clone(s.roles)
	}

	if err := next.change(c); err != nil {
		return nil, err
	}

	// Only changes that can make the state larger are checked against the limits.
	adds := slices.Contains([]Op{AddUser, ChangePassword, GrantRole, AddRole, GrantPermission, SetManaged}, c.Op)
	if !adds {
		return next, nil
	}
	if err := next.checkLimits(e); err != nil {
		return nil, err
	}
	return next, nil
}

// checkLimits returns an error, which includes the name of the user or role, if the state exceeds a fixed limit.
func (s *State) checkLimits(e *Encoder) error {
	for _, u := range s.users {
		switch {
		case max(len(u.Name), len(u.Hash)) > limit.NameBytes:
			return fmt.Errorf("user %.64q: %w", u.Name, limit.ErrNameBytes)
		case len(u.Roles) > limit.UserRoles:
			return fmt.Errorf("user %.64q: %w", u.Name, limit.ErrUserRoles)
		}
	}

	tooLong := func(p Permission) bool { return max(len(p.Key), len(p.End)) > limit.BoundBytes }
	for _, r := range s.roles {
		switch {
		case len(r.Name) > limit.NameBytes:
			return fmt.Errorf("role %.64q: %w", r.Name, limit.ErrNameBytes)
		case slices.ContainsFunc(r.Permissions, tooLong):
			return fmt.Errorf("a permission of role %.64q: %w", r.Name, limit.ErrKeyBytes)
		}
	}

	if len(e.Encode(s)) > limit.AuthBytes {
		return limit.ErrAuthBytes
	}
	return nil
}

// includes reports whether the state already reflects c, so that c succeeds without a new revision.
func (s *State) includes(c *Change) bool {
	switch c.Op {
	case Enable, Disable:
		return s.enabled == (c.Op == Enable)
	case GrantRole:
		u := s.User(c.User)
		return u != nil && u.HasRole(c.Role)
	case SetManaged:
		now, intact := s.Managed(c.Managed.Prefix)
		return intact && now.equal(c.Managed)
	}
	return false
}

// removesRoot reports whether the change deletes the root user or the root role, or revokes that role from that user.
func (c *Change) removesRoot() bool {
	switch c.Op {
	case DeleteUser:
		return c.User == Root
	case DeleteRole:
		return c.Role == Root
	case RevokeRole:
		return c.User == Root && c.Role == Root
	}
	return false
}

// change applies c in place to the copy that Apply has made. Apply clones only the lists that c.Op may modify. The
// slices inside the users and roles are still shared with the original, so they must be cloned before they are
// modified.
func (s *State) change(c *Change) error {
	if s.enabled && c.removesRoot() {
		return ErrInvalidChange
	}
	if c.Op == GrantPermission && c.Permission.invalid() {
		return ErrInvalidChange
	}

	switch c.Op {
	case Enable:
		s.revision-- // as in etcd, enabling does not count as a revision
		return s.enable(c.TokenKey)
	case Disable:
		s.disable()
		return nil
	case AddUser:
		return s.addUser(User{Name: c.User, Hash: c.Hash, NoPassword: c.NoPassword})
	case DeleteUser, ChangePassword, GrantRole, RevokeRole:
		return s.changeUser(c)
	case AddRole:
		return s.addRole(Role{Name: c.Role})
	case DeleteRole, GrantPermission, RevokePermission:
		return s.changeRole(c)
	case SetManaged:
		return s.setManaged(c.Managed, c.TokenKey)
	}

	return ErrInvalidChange
}

func (s *State) enable(tokenKey string) error {
	u := s.User(Root)
	switch {
	case u == nil:
		return ErrNoRootUser
	case !u.HasRole(Root):
		return ErrNoRootRole
	}
	if !s.enabled { // a change of the managed users must not invalidate tokens
		s.enabled, s.tokenKey = true, tokenKey
	}
	return nil
}

// disable turns authentication off. A token is valid only for the user's current Number, so renumbering the users
// invalidates all tokens.
func (s *State) disable() {
	s.enabled, s.tokenKey = false, ""
	for i := range s.users {
		s.users[i].Number = s.revision
	}
}

func (s *State) addUser(u User) error {
	i, found := s.findUser(u.Name)
	switch {
	case u.Name == "":
		return ErrEmptyUser
	case found:
		return ErrUserExists
	}
	u.setPassword(u.Hash, s.revision)
	s.users = slices.Insert(s.users, i, u)
	return nil
}

func (s *State) changeUser(c *Change) error {
	i, found := s.findUser(c.User)
	if !found {
		return ErrUserNotFound
	}

	switch u := &s.users[i]; c.Op {
	case DeleteUser:
		s.users = slices.Delete(s.users, i, i+1)
	case ChangePassword:
		u.setPassword(c.Hash, s.revision)
	case GrantRole:
		if c.Role != Root && s.Role(c.Role) == nil {
			return ErrRoleNotFound
		}
		u.grant(c.Role)
	case RevokeRole:
		if !u.HasRole(c.Role) {
			return ErrRoleNotGranted
		}
		u.revoke(func(role string) bool { return role == c.Role })
	}

	return nil
}

// setPassword sets the password hash, and gives the user a new Number, which invalidates the user's tokens.
func (u *User) setPassword(hash string, revision uint64) {
	if u.NoPassword {
		hash = ""
	}
	u.Hash, u.Number = hash, revision
}

func (u *User) grant(role string) {
	if i, found := slices.BinarySearch(u.Roles, role); !found {
		u.Roles = slices.Insert(slices.Clone(u.Roles), i, role)
	}
}

func (u *User) revoke(matches func(role string) bool) {
	if slices.ContainsFunc(u.Roles, matches) {
		u.Roles = slices.DeleteFunc(slices.Clone(u.Roles), matches)
	}
}

func (s *State) addRole(r Role) error {
	i, found := s.findRole(r.Name)
	switch {
	case r.Name == "":
		return ErrEmptyRole
	case found:
		return ErrRoleExists
	}
	s.roles = slices.Insert(s.roles, i, r)
	return nil
}

func (s *State) changeRole(c *Change) error {
	role := s.Role(c.Role)
	if role == nil {
		return ErrRoleNotFound
	}

	switch c.Op {
	case DeleteRole:
		s.deleteRoles(func(name string) bool { return name == c.Role })
	case GrantPermission:
		role.grant(c.Permission)
	case RevokePermission:
		return role.revoke(c.Permission)
	}
	return nil
}

// grant adds p, or replaces the existing permission for the same key range.
func (r *Role) grant(p Permission) {
	var all []Permission
	if i := slices.IndexFunc(r.Permissions, p.sameKeys); i >= 0 {
		all = slices.Clone(r.Permissions)
		all[i] = p
	} else {
		all = slices.Concat(r.Permissions, []Permission{p})
		slices.SortStableFunc(all, func(a, b Permission) int { return strings.Compare(a.Key, b.Key) }) // etcd's order
	}
	r.setPermissions(all, p.span())
}

// revoke removes the permission with the same key range as p.
func (r *Role) revoke(p Permission) error {
	i := slices.IndexFunc(r.Permissions, p.sameKeys)
	if i < 0 {
		return ErrPermissionNotGranted
	}

	r.setPermissions(slices.Delete(slices.Clone(r.Permissions), i, i+1), p.span())
	return nil
}

// setPermissions replaces the role's permissions with all, which may differ from them only in the range changed. It
// updates only that part of the spans. Building them again would copy and sort the keys of every permission, which for
// a large role takes several times as long as storing the change.
func (r *Role) setPermissions(all []Permission, changed Range) {
	var overlapping []Permission
	for _, p := range all {
		if p.overlaps(changed) {
			overlapping = append(overlapping, p)
		}
	}

	r.Permissions = all
	r.readable = r.readable.replace(changed, spansOf(overlapping, Read))
	r.writable = r.writable.replace(changed, spansOf(overlapping, Write))
}

// deleteRoles deletes roles and revokes them from all users.
func (s *State) deleteRoles(matches func(name string) bool) {
	s.roles = slices.DeleteFunc(s.roles, func(r Role) bool { return matches(r.Name) })
	for i := range s.users {
		s.users[i].revoke(matches)
	}
}
