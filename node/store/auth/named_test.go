package auth

import (
	"encoding/hex"
	"errors"
	"reflect"
	"strings"
	"testing"
)

// named returns a change that sets the operator's named users, which are managed users with freely chosen names. The
// operator's other users and roles have the prefix "s:". Each named user gets a role called NamedRolePrefix + name.
func named(users ...NamedUser) Change {
	return Change{Op: SetManaged, TokenKey: "k", Managed: Managed{Prefix: "s:", Enabled: true, Named: users}}
}

// shop returns a named user with the given password hash, which may read the keys with the given prefix.
func shop(hash, prefix string) NamedUser {
	return NamedUser{Name: "shop", Hash: hash, Permissions: []Permission{OnPrefix(Read, prefix)}}
}

// A named user's token stays valid unless the user's password changes or the user is removed.
func TestTokensOfNamedUsers(t *testing.T) {
	s := mustApply(t, exampleState(t), named(shop("h1", "a")))
	token := Caller{Name: "shop", Number: s.User("shop").Number}

	// In each case, the state must match the change, and the unmanaged user "u" from exampleState must be untouched.
	for name, c := range map[string]struct {
		change Change
		want   error
	}{
		"other permissions": {named(shop("h1", "b")), nil},
		"a further user":    {named(NamedUser{Name: "a"}, shop("h1", "a")), nil},
		"another password":  {named(shop("h2", "a")), ErrInvalidToken},
		"no password":       {named(shop("", "a")), ErrInvalidToken},
		"removed":           {named(), ErrInvalidToken},
	} {
		next := mustApply(t, s, c.change)
		if _, err := next.RightsOf(token); !errors.Is(err, c.want) {
			t.Errorf("%s: error for the token = %v, want %v", name, err, c.want)
		}
		if got, intact := next.Managed("s:"); !intact || !got.equal(c.change.Managed) {
			t.Errorf("%s: Managed = %+v, %v; want %+v, true", name, got, intact, c.change.Managed)
		}
		if !reflect.DeepEqual(next.User("u"), s.User("u")) {
			t.Errorf("%s: unmanaged user = %+v, want it unchanged: %+v", name, next.User("u"), s.User("u"))
		}
	}
}

// A manual edit of a named user is detected, and the next SetManaged change reverts it.
func TestNamedUsersAreRepaired(t *testing.T) {
	want := named(shop("h", "a"))
	s := mustApply(t, exampleState(t), want)

	for _, edit := range []Change{
		{Op: ChangePassword, User: "shop", Hash: "other"},
		{Op: GrantRole, User: "shop", Role: Root},
		{Op: DeleteUser, User: "shop"},
		{Op: DeleteRole, Role: NamedRolePrefix + "shop"},
		{Op: AddRole, Role: NamedRolePrefix},
		grant(NamedRolePrefix+"shop", Write, "z", ""),
	} {
		edited := mustApply(t, s, edit)
		if edited.includes(&want) {
			t.Errorf("the edit %+v was not detected", edit)
		}
		if !mustApply(t, edited, want).includes(&want) {
			t.Errorf("SetManaged did not revert the edit %+v", edit)
		}
	}
}

// When root is no longer a named user, it loses the password that the operator had set, but keeps its role.
func TestRootKeepsItsRoleAndLosesItsPassword(t *testing.T) {
	s := mustApply(t, exampleState(t), named(NamedUser{Name: Root, Hash: "h"}))
	if root := s.User(Root); root.Hash != "h" || root.NoPassword || !root.HasRole(Root) {
		t.Errorf("root as a named user = %+v, want the hash \"h\" and the root role", root)
	}

	s = mustApply(t, s, Change{Op: Disable}, managed(false))
	if root := s.User(Root); root.Hash != "" || !root.HasRole(Root) {
		t.Errorf("root after its removal from the named users = %+v, want no hash, and the root role", root)
	}
}

// A named user must not have the prefix of the managed roles, the users must be sorted, and their permissions valid.
func TestInvalidNamedUsers(t *testing.T) {
	for _, c := range []Change{
		named(NamedUser{Name: "s:a"}),
		named(NamedUser{Name: "b"}, NamedUser{Name: "a"}),
		named(NamedUser{Name: "a", Permissions: []Permission{{}}}),
	} {
		if _, err := apply(t, New(), c); !errors.Is(err, ErrInvalidChange) {
			t.Errorf("apply %+v: got %v, want ErrInvalidChange", c, err)
		}
	}
}

func TestFormatOfNamedUsersIsFrozen(t *testing.T) {
	// The bytes are: the operation, seven zeros for unused fields, the prefix "s:", Enabled, no roles, the token key
	// "k", and one named user. That user is "shop", with the hash "h" and one permission to read from "a" to "b".
	const want = "0c 00 00 00 00 00 00 00 02733a 01 00 016b 01 0473686f70 0168 01 01 0161 0162"
	change := named(shop("h", "a"))

	encoded := change.AppendTo(nil)
	if hex.EncodeToString(encoded) != strings.ReplaceAll(want, " ", "") {
		t.Errorf("encoding = %x, want %s", encoded, want)
	}
	if got, ok := DecodeChange(encoded); !ok || !reflect.DeepEqual(*got, change) {
		t.Errorf("decoded change = %+v (ok: %v), want %+v", got, ok, change)
	}
}
