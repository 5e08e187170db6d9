package auth

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"raftsman.dev/node/store/limit"
)

// apply applies c to s. It checks that s is not modified, and that the new state survives encoding and decoding.
func apply(t testing.TB, s *State, c Change) (*State, error) {
	t.Helper()
	before := s.AppendTo(nil)
	next, err := s.Apply(&c)
	if !bytes.Equal(before, s.AppendTo(nil)) {
		t.Fatalf("%+v has modified the original state", c)
	}
	if err == nil {
		if again, ok := DecodeState(next.AppendTo(nil)); !ok || fmt.Sprint(again) != fmt.Sprint(next) {
			t.Fatalf("after %+v: decoded state = %v (ok: %v), want %v", c, again, ok, next)
		}
	}

	return next, err
}

func mustApply(t testing.TB, s *State, changes ...Change) *State {
	t.Helper()
	for _, c := range changes {
		var err error
		if s, err = apply(t, s, c); err != nil {
			t.Fatalf("apply %+v: %v", c, err)
		}
	}
	return s
}

func grant(role string, access Access, key, end string) Change {
	return Change{Op: GrantPermission, Role: role, Permission: Permission{access, key, end}}
}

// exampleState returns a state with authentication enabled and the users root and u. The user u has the role r.
func exampleState(t testing.TB) *State {
	return mustApply(t, New(),
		Change{Op: AddUser, User: Root, NoPassword: true},
		Change{Op: GrantRole, User: Root, Role: Root},
		Change{Op: Enable, TokenKey: "k"},
		Change{Op: AddUser, User: "u", Hash: "h"},
		Change{Op: AddRole, Role: "r"},
		Change{Op: GrantRole, User: "u", Role: "r"},
	)
}

// managed returns a change that sets the operator's managed roles, with the prefix "s:", to the given names.
func managed(enabled bool, names ...string) Change {
	m := Managed{Prefix: "s:", Enabled: enabled}
	for _, name := range names {
		m.Roles = append(m.Roles, Role{Name: name, Permissions: []Permission{OnPrefix(Read, "a")}})
	}
	return Change{Op: SetManaged, Managed: m}
}

// TestErrorsAndRevisions applies a sequence of changes, and checks the error and the auth revision after each. The
// revision grows by 1 with each successful change, except for Enable and for changes that have no effect.
func TestErrorsAndRevisions(t *testing.T) {
	s := New()
	longName := strings.Repeat("n", limit.NameBytes+1)
	longKey := strings.Repeat("k", limit.BoundBytes+1)
	revokePermission := func(key, end string) Change {
		return Change{Op: RevokePermission, Role: "r", Permission: Permission{Key: key, End: end}}
	}

	for _, step := range []struct {
		name string
		Change
		err      error
		revision uint64
	}{
		{"disable while disabled", Change{Op: Disable}, nil, 1},
		{"enable without the root user", Change{Op: Enable}, ErrNoRootUser, 1},
		{"add a user without a name", Change{Op: AddUser}, ErrEmptyUser, 1},
		{"add root", Change{Op: AddUser, User: Root}, nil, 2},
		{"add root again", Change{Op: AddUser, User: Root}, ErrUserExists, 2},
		{"enable without the root role", Change{Op: Enable}, ErrNoRootRole, 2},
		{"grant a role to a missing user", Change{Op: GrantRole, User: "u", Role: "r"}, ErrUserNotFound, 2},
		{"grant a missing role", Change{Op: GrantRole, User: Root, Role: "r"}, ErrRoleNotFound, 2},
		{"grant the root role", Change{Op: GrantRole, User: Root, Role: Root}, nil, 3},
		{"grant the root role again", Change{Op: GrantRole, User: Root, Role: Root}, nil, 3},
		{"enable", Change{Op: Enable}, nil, 3},

		{"delete root while enabled", Change{Op: DeleteUser, User: Root}, ErrInvalidChange, 3},
		{"delete the root role while enabled", Change{Op: DeleteRole, Role: Root}, ErrInvalidChange, 3},
		{"revoke root's role while enabled", Change{Op: RevokeRole, User: Root, Role: Root}, ErrInvalidChange, 3},

		{"add a role without a name", Change{Op: AddRole}, ErrEmptyRole, 3},
		{"add a role", Change{Op: AddRole, Role: "r"}, nil, 4},
		{"add the role again", Change{Op: AddRole, Role: "r"}, ErrRoleExists, 4},
		{"add a role with too long a name", Change{Op: AddRole, Role: longName}, limit.ErrNameBytes, 4},
		{"add a user with too long a name", Change{Op: AddUser, User: longName}, limit.ErrNameBytes, 4},

		{"permit an empty key", grant("r", Read, "", "b"), ErrInvalidChange, 4},
		{"permit an empty range", grant("r", Read, "b", "b"), ErrInvalidChange, 4},
		{"permit neither reading nor writing", grant("r", 0, "a", "b"), ErrInvalidChange, 4},
		{"permit too long a key", grant("r", Read, longKey, ""), limit.ErrKeyBytes, 4},
		{"permit a range", grant("r", Read, "a", "c"), nil, 5},
		{"revoke only the first key of the range", revokePermission("a", ""), ErrPermissionNotGranted, 5},
		{"revoke the range", revokePermission("a", "c"), nil, 6},

		{"grant the role", Change{Op: GrantRole, User: Root, Role: "r"}, nil, 7},
		{"delete the granted role", Change{Op: DeleteRole, Role: "r"}, nil, 8},
		{"revoke the deleted role", Change{Op: RevokeRole, User: Root, Role: "r"}, ErrRoleNotGranted, 8},
		{"disable", Change{Op: Disable}, nil, 9},
		{"delete root while disabled", Change{Op: DeleteUser, User: Root}, nil, 10},

		{"set a managed role without the prefix", managed(true, "other"), ErrInvalidChange, 10},
		{"set unsorted managed roles", managed(true, "s:b", "s:a"), ErrInvalidChange, 10},
		{"set managed roles", managed(true, "s:a", "s:b"), nil, 11},
		{"set the same managed roles again", managed(true, "s:a", "s:b"), nil, 11},
	} {
		next, err := apply(t, s, step.Change)
		if err == nil {
			s = next
		}
		if !errors.Is(err, step.err) {
			t.Fatalf("%s: error = %v, want %v", step.name, err, step.err)
		}
		if s.Revision() != step.revision {
			t.Fatalf("%s: Revision = %d, want %d", step.name, s.Revision(), step.revision)
		}
	}
}

// Restored users and roles are subject to the same limits as users and roles that are added normally.
func TestRestoreChecksLimits(t *testing.T) {
	var names []string
	for i := range limit.UserRoles + 1 {
		names = append(names, strconv.Itoa(i))
	}
	if _, err := Restore(2, "", []User{{Name: "u", Roles: names}}, nil); !errors.Is(err, limit.ErrUserRoles) {
		t.Errorf("Restore of a user with too many roles: error = %v, want ErrUserRoles", err)
	}

	long := Permission{Access: Read, Key: strings.Repeat("k", limit.KeyBytes)}
	large := Role{Name: "r", Permissions: slices.Repeat([]Permission{long}, limit.AuthBytes/limit.KeyBytes)}
	if _, err := Restore(2, "", nil, []Role{large}); !errors.Is(err, limit.ErrAuthBytes) {
		t.Errorf("Restore of too many permissions: error = %v, want ErrAuthBytes", err)
	}
}

// Rights.Check permits a range exactly if each individual key in the range is permitted.
func TestRangesAgainstSingleKeys(t *testing.T) {
	// All bounds, and the key after each.
	keys := []string{"a", "a\x00", "a\x00\x00", "b", "b\x00", "c", "c\x00", "d", "d\x00"}
	starts := []string{"a", "a\x00", "b", "c", "d"}
	ends := append([]string{"", "\x00"}, starts...)
	rng := rand.New(rand.NewPCG(1, 2))

	random := func() (p Permission) {
		for p.invalid() {
			p = Permission{Access(1 + rng.IntN(3)), starts[rng.IntN(len(starts))], ends[rng.IntN(len(ends))]}
		}
		return p
	}

	// has reports whether the key k is in p's range. An End of "\x00" means no upper bound.
	has := func(p Permission, k string) bool { return k == p.Key || (k > p.Key && (p.End == "\x00" || k < p.End)) }
	base := mustApply(t, exampleState(t), Change{Op: AddRole, Role: "s"}, Change{Op: GrantRole, User: "u", Role: "s"})
	for range 500 {
		// Give u's two roles up to eight random permissions. A later grant for the same role and range replaces the
		// earlier one.
		s, granted := base, map[[3]string]Permission{}
		for range rng.IntN(9) {
			role, p := []string{"r", "s"}[rng.IntN(2)], random()
			s, granted[[3]string{role, p.Key, p.End}] = mustApply(t, s, grant(role, p.Access, p.Key, p.End)), p
		}

		rights, _ := s.RightsOf(Caller{Name: "u"})
		for range 30 {
			request := random()
			// The request must be denied if it covers a key for which the permissions together lack some of its access.
			denied := slices.ContainsFunc(keys, func(k string) bool {
				missing := request.Access
				for _, p := range granted {
					if has(p, k) {
						missing &^= p.Access
					}
				}
				return has(request, k) && missing != 0
			})
			if err := rights.Check(request.Access, request.keys()); (err != nil) != denied {
				t.Fatalf("Check(%#v) with the permissions %#v = %v, want denied: %v", request, granted, err, denied)
			}
		}
	}
}

// A token is invalidated only by changes to its own user's identity or by disabling authentication. A certificate stays
// valid through all these changes.
func TestWhatInvalidatesAToken(t *testing.T) {
	before := exampleState(t)
	token := Caller{Name: "u", Number: before.User("u").Number}

	for name, test := range map[string]struct {
		changes []Change
		want    error
	}{
		"new password":     {[]Change{{Op: ChangePassword, User: "u", Hash: "other"}}, ErrInvalidToken},
		"user added again": {[]Change{{Op: DeleteUser, User: "u"}, {Op: AddUser, User: "u"}}, ErrInvalidToken},
		"enabled again":    {[]Change{{Op: Disable}, {Op: Enable, TokenKey: "k"}}, ErrInvalidToken},
		"other password":   {[]Change{{Op: ChangePassword, User: Root, Hash: "other"}}, nil},
		"role revoked":     {[]Change{{Op: RevokeRole, User: "u", Role: "r"}}, nil},
	} {
		after := mustApply(t, before, test.changes...)
		_, tokenErr := after.RightsOf(token)
		_, certificateErr := after.RightsOf(Caller{Name: "u"})
		if !errors.Is(tokenErr, test.want) {
			t.Errorf("%s: error for the token = %v, want %v", name, tokenErr, test.want)
		}
		if certificateErr != nil {
			t.Errorf("%s: error for the certificate = %v, want nil", name, certificateErr)
		}
	}
}

// SetManaged replaces the users and roles with the operator's prefix. It undoes manual changes to them, and removes
// only the deleted roles from other users.
func TestSetManagedKeepsOtherUsers(t *testing.T) {
	s := mustApply(t, exampleState(t), managed(true, "s:a", "s:b"),
		Change{Op: GrantRole, User: "u", Role: "s:a"}, Change{Op: GrantRole, User: "u", Role: "s:b"},
		Change{Op: GrantRole, User: "s:a", Role: Root}, Change{Op: AddUser, User: "s:x"})
	want := managed(true, "s:a", "s:c")
	s = mustApply(t, s, want)
	got, intact := s.Managed("s:")
	if !intact || !got.equal(want.Managed) {
		t.Errorf("Managed = %+v, %v; want %+v, true", got, intact, want.Managed)
	}
	if got, want := s.User("u").Roles, []string{"r", "s:a"}; !slices.Equal(got, want) {
		t.Errorf("roles of the unmanaged user = %v, want %v", got, want)
	}
}

// The encodings of a state and of a change are pinned. The spaces in the expected strings only separate the fields.
func TestFormatIsFrozen(t *testing.T) {
	change := Change{
		Op:         SetManaged,
		TokenKey:   "k",
		User:       "u",
		Role:       "r",
		Hash:       "h",
		NoPassword: true,
		Permission: Permission{Write, "a", "b"},
		Managed:    managed(true, "s:a").Managed,
	}
	for want, got := range map[string][]byte{
		"07 01 016b 02 04726f6f74 02 01 00 01 04726f6f74 0175 04 00 0168 01 0172 01 0172 01 03 0161 0100": mustApply(t,
			exampleState(t), grant("r", Read|Write, "a", "\x00")).AppendTo(nil),
		"0c 0175 0172 0168 01 02 0161 0162 02733a 01 01 03733a61 01 01 0161 0162 016b": change.AppendTo(nil),
	} {
		if hex.EncodeToString(got) != strings.ReplaceAll(want, " ", "") {
			t.Errorf("encoding = %x, want %s", got, want)
		}
	}
}

// Any decodable change can be applied to any decodable state without a panic, and the result can be decoded.
func FuzzApply(f *testing.F) {
	for op := Enable; op <= SetManaged; op++ {
		c := Change{
			Op:         op,
			User:       "u",
			Role:       "r",
			Permission: OnPrefix(Read, "a"),
			Managed:    managed(true, "s:a").Managed,
		}
		c.Managed.Named = []NamedUser{shop("h", "a")}
		f.Add(exampleState(f).AppendTo(nil), c.AppendTo(nil))
	}
	f.Fuzz(func(t *testing.T, state, change []byte) {
		s, stateOK := DecodeState(state)
		c, changeOK := DecodeChange(change)
		if !stateOK || !changeOK || s.revision+1 == 0 {
			return
		}
		if again, ok := DecodeChange(c.AppendTo(nil)); !ok || !reflect.DeepEqual(c, again) {
			t.Fatalf("decoded change = %+v (ok: %v), want %+v", again, ok, c)
		}
		_, _ = apply(t, s, *c)
	})
}
