package kv

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/engine/memory"
)

// leasedKeys is the number of keys of each prefix in openWithLease.
const leasedKeys = 100

// openWithLease returns a store in which lease -1 has keys with the prefixes a, c and e. The store counts the rows that
// it reads in rows.
func openWithLease(t *testing.T, rows *atomic.Int64) *Store {
	s := mustOpen(t, "s", Options{Engine: rowCounter{memory.New(), rows}})
	t.Cleanup(func() { mustClose(t, s) })

	var puts []Op
	for _, prefix := range "ace" {
		for i := range leasedKeys {
			puts = append(puts, Op{Put: &PutRequest{Key: fmt.Appendf(nil, "%c%d", prefix, i), Lease: -1}})
		}
	}

	w := &entryBuilder{}
	mustApply(t, s, []Entry{w.command(Command{Grant: &Lease{ID: -1, TTL: 5}}), w.entry(puts...)})
	return s
}

// rightsWith returns the rights of a user with the given permissions.
func rightsWith(t *testing.T, permissions ...auth.Permission) auth.Rights {
	state, err := auth.New().Apply(&auth.Change{
		Op:      auth.SetManaged,
		Managed: auth.Managed{Prefix: "u", Enabled: true, Roles: []auth.Role{{Name: "u", Permissions: permissions}}},
	})
	must(t, err)
	rights, err := state.RightsOf(auth.Caller{Name: "u"})
	must(t, err)
	return rights
}

// AuthorizeLease finds any key of the lease that the user may not access, but reads only one row per permission.
func TestAuthorizeLeaseSkipsPermittedKeys(t *testing.T) {
	var rows atomic.Int64
	s := openWithLease(t, &rows)
	both := auth.Read | auth.Write
	a := auth.OnPrefix(both, "a")
	c := auth.OnPrefix(both, "c")
	e := auth.OnPrefix(both, "e")
	readAll := auth.OnPrefix(auth.Read, "")

	for name, test := range map[string]struct {
		permissions []auth.Permission
		want        error
	}{
		"each prefix":        {[]auth.Permission{a, c, e}, nil},
		"all keys":           {[]auth.Permission{auth.OnPrefix(both, "")}, nil},
		"without the middle": {[]auth.Permission{a, e}, auth.ErrDenied},
		// A range excludes its end, and "e99" is the lease's last key.
		"without the last key":  {[]auth.Permission{a, c, {Access: both, Key: "e", End: "e99"}}, auth.ErrDenied},
		"the last only to read": {[]auth.Permission{a, c, readAll}, auth.ErrDenied},
		// A permission without an End covers only the key "a0".
		"one key at its boundary": {[]auth.Permission{{Access: both, Key: "a0"}, c, e}, auth.ErrDenied},
	} {
		rows.Store(0)
		err := s.AuthorizeLease(rightsWith(t, test.permissions...), both, -1)
		if !errors.Is(err, test.want) {
			t.Errorf("%s: error = %v, want %v", name, err, test.want)
		}
		// A case has at most three permissions, and one more row may be needed to find a forbidden key.
		if got := rows.Load(); got > 4 {
			t.Errorf("%s: read %d rows, want at most 4", name, got)
		}
	}
}
