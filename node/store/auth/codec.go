package auth

import (
	"encoding/binary"
	"slices"
)

// AppendTo appends the encoded state to b.
func (s *State) AppendTo(b []byte) []byte {
	b = appendString(appendBool(binary.AppendUvarint(b, s.revision), s.enabled), s.tokenKey)
	return appendList(appendList(b, s.users, appendUser), s.roles, appendRole)
}

// DecodeState decodes the output of State.AppendTo. ok is false if b is malformed.
func DecodeState(b []byte) (s *State, ok bool) {
	d := &decoder{b: b}
	s = &State{revision: d.number(), enabled: d.bool(), tokenKey: d.string(), users: list(d, d.user), roles: list(d, d.role)}
	if !d.done() || s.revision == 0 || !ascending(s.users, func(u User) string { return u.Name }) || !validRoles(s.roles) {
		return nil, false
	}
	for i, r := range s.roles {
		s.roles[i] = newRole(r.Name, r.Permissions)
	}
	return s, true
}

// AppendTo appends the encoded change to b.
func (c *Change) AppendTo(b []byte) []byte {
	b = appendString(appendString(binary.AppendUvarint(b, uint64(c.Op)), c.User), c.Role)
	b = appendPermission(appendBool(appendString(b, c.Hash), c.NoPassword), c.Permission)
	b = appendList(appendBool(appendString(b, c.Managed.Prefix), c.Managed.Enabled), c.Managed.Roles, appendRole)
	return appendString(b, c.TokenKey)
}

// DecodeChange decodes the output of Change.AppendTo. ok is false if b is malformed. State.Apply validates the fields.
func DecodeChange(b []byte) (c *Change, ok bool) {
	if len(b) > maxBytes { // a decoded list takes far more memory than its bytes
		return nil, false
	}
	d := &decoder{b: b}
	c = &Change{
		Op: Op(d.number()), User: d.string(), Role: d.string(), Hash: d.string(), NoPassword: d.bool(), Permission: d.permission(),
		Managed: Managed{Prefix: d.string(), Enabled: d.bool(), Roles: list(d, d.role)}, TokenKey: d.string(),
	}
	return c, d.done() && c.Op >= Enable && c.Op <= SetManaged
}

func validRoles(all []Role) bool {
	return ascending(all, func(r Role) string { return r.Name }) &&
		!slices.ContainsFunc(all, func(r Role) bool { return slices.ContainsFunc(r.Permissions, Permission.invalid) })
}

// ascending reports whether the names are sorted, distinct and not empty.
func ascending[T any](all []T, name func(T) string) bool {
	last := ""
	for _, x := range all {
		if name(x) <= last {
			return false
		}
		last = name(x)
	}
	return true
}

func appendUser(b []byte, u User) []byte {
	b = appendBool(binary.AppendUvarint(appendString(b, u.Name), u.Number), u.NoPassword)
	return appendList(appendString(b, u.Hash), u.Roles, appendString)
}

func appendRole(b []byte, r Role) []byte {
	return appendList(appendString(b, r.Name), r.Permissions, appendPermission)
}

func appendPermission(b []byte, p Permission) []byte {
	return appendString(appendString(binary.AppendUvarint(b, uint64(p.Access)), p.Key), p.End)
}

func appendList[T any](b []byte, all []T, appendOne func([]byte, T) []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(all)))
	for _, x := range all {
		b = appendOne(b, x)
	}
	return b
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func appendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

// decoder reads values from the front of a slice. After the first invalid value bad is set, and it returns zeros.
type decoder struct {
	b   []byte
	bad bool
}

func (d *decoder) done() bool { return !d.bad && len(d.b) == 0 }

func (d *decoder) number() uint64 {
	v, n := binary.Uvarint(d.b)
	if d.bad = d.bad || n <= 0; d.bad {
		return 0
	}
	d.b = d.b[n:]
	return v
}

func (d *decoder) bool() bool {
	v := d.number()
	d.bad = d.bad || v > 1
	return v == 1
}

func (d *decoder) string() string {
	n := d.number()
	if d.bad = d.bad || n > uint64(len(d.b)); d.bad {
		return ""
	}
	s := string(d.b[:n])
	d.b = d.b[n:]
	return s
}

func (d *decoder) user() User {
	u := User{Name: d.string(), Number: d.number(), NoPassword: d.bool(), Hash: d.string(), Roles: list(d, d.string)}
	d.bad = d.bad || u.Number == 0 || !ascending(u.Roles, func(name string) string { return name })
	return u
}

func (d *decoder) role() Role {
	r := Role{Name: d.string(), Permissions: list(d, d.permission)}
	d.bad = d.bad || r.Name == ""
	return r
}

func (d *decoder) permission() Permission {
	return Permission{Access: Access(d.number()), Key: d.string(), End: d.string()}
}

func list[T any](d *decoder, one func() T) (all []T) {
	for n := d.number(); n > 0 && !d.bad; n-- {
		all = append(all, one())
	}
	return all
}
