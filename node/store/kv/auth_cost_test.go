package kv

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/engine/memory"
)

// tenantChanges returns the four changes that add a user with a role and a prefix of its own.
func tenantChanges(i int) []Command {
	name := fmt.Sprintf("tenant-%05d", i)
	return []Command{
		{Auth: &auth.Change{Op: auth.AddUser, User: name, Hash: strings.Repeat("h", 60)}},
		{Auth: &auth.Change{Op: auth.AddRole, Role: name}},
		{Auth: &auth.Change{Op: auth.GrantPermission, Role: name, Permission: auth.OnPrefix(auth.Read, name)}},
		{Auth: &auth.Change{Op: auth.GrantRole, User: name, Role: name}},
	}
}

// A change copies only the list of users or the list of roles. It allocates neither a copy of the other list nor a new
// encoding of the state.
func TestAuthChangeAllocatesOneList(t *testing.T) {
	const tenants, added = 1000, 10
	const maxBytesPerTenant = 110 // a User or a Role takes less than 100 bytes
	s := mustOpen(t, t.TempDir(), memoryOptions(memory.New()))
	defer mustClose(t, s)

	managed := auth.Managed{Prefix: "managed-"}
	for i := range tenants {
		managed.Roles = append(managed.Roles, auth.Role{Name: fmt.Sprintf("managed-%05d", i)})
	}
	var log entryBuilder
	mustApply(t, s, []Entry{log.command(Command{Auth: &auth.Change{Op: auth.SetManaged, Managed: managed}})})

	// The changes are applied in one batch, so that the engine's copy of the row hardly counts.
	var entries []Entry
	for i := range added {
		for _, c := range tenantChanges(i) {
			entries = append(entries, log.command(c))
		}
	}
	bytes := allocated(func() { mustApply(t, s, entries) })

	if got := len(s.Auth().Users()); got != tenants+added {
		t.Fatalf("%d users, want %d", got, tenants+added)
	}
	if got := int(bytes) / len(entries) / tenants; got > maxBytesPerTenant {
		t.Errorf("a change allocates %d bytes for each tenant, want at most %d", got, maxBytesPerTenant)
	}
}

// BenchmarkAddTenants applies each change in a batch of its own, as for a client that waits for each response.
func BenchmarkAddTenants(b *testing.B) {
	options := Options{FS: vfs.Default, MemTableBytes: 4 << 20, BlockCacheBytes: 8 << 20}
	for _, tenants := range []int{500, 5000} {
		b.Run(fmt.Sprint(tenants), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				s := mustOpen(b, b.TempDir(), options)
				var log entryBuilder
				for i := range tenants {
					for _, c := range tenantChanges(i) {
						must(b, mustApply(b, s, []Entry{log.command(c)})[0].Err)
					}
				}
				mustClose(b, s)
			}
		})
	}
}

// applyAuth applies each change in a batch of its own.
func applyAuth(t testing.TB, s *Store, log *entryBuilder, changes ...auth.Change) {
	for _, c := range changes {
		must(t, mustApply(t, s, []Entry{log.command(Command{Auth: &c})})[0].Err)
	}
}

// numberedPermission returns a permission for a prefix of the given length. Higher numbers have later prefixes.
func numberedPermission(number, keyBytes int) auth.Permission {
	return auth.OnPrefix(auth.Read|auth.Write, fmt.Sprintf("/%0*d/", keyBytes-2, number))
}

// addLargeRole adds a role with permissions for the first even numbers, and returns its name.
func addLargeRole(t testing.TB, s *Store, log *entryBuilder, permissions, keyBytes int) string {
	role := auth.Role{Name: "managed-large"}
	for i := range permissions {
		role.Permissions = append(role.Permissions, numberedPermission(2*i, keyBytes))
	}

	managed := auth.Managed{Prefix: "managed-", Roles: []auth.Role{role}}
	applyAuth(t, s, log, auth.Change{Op: auth.SetManaged, Managed: managed})
	return role.Name
}

// A change of a large role copies the role's lists, but neither the keys nor the encoding of its other permissions.
func TestPermissionChangeAllocatesOnlyLists(t *testing.T) {
	const permissions, keyBytes = 1000, 500
	const rounds = 25
	const maxBytesPerPermission = 300 // its entries in the three lists take about 150 bytes
	s := mustOpen(t, t.TempDir(), memoryOptions(memory.New()))
	defer mustClose(t, s)
	var log entryBuilder
	role := addLargeRole(t, s, &log, permissions, keyBytes)

	// The changes are applied in one batch, so that the engine's copy of the row hardly counts.
	var entries []Entry
	for i := range rounds {
		for _, op := range []auth.Op{auth.GrantPermission, auth.RevokePermission} {
			c := auth.Change{Op: op, Role: role, Permission: numberedPermission(2*i+1, keyBytes)}
			entries = append(entries, log.command(Command{Auth: &c}))
		}
	}
	revision := s.Auth().Revision()
	bytes := allocated(func() { mustApply(t, s, entries) })

	if got := int(s.Auth().Revision() - revision); got != len(entries) {
		t.Fatalf("%d changes have succeeded, want %d", got, len(entries))
	}
	if got := int(bytes) / len(entries) / permissions; got > maxBytesPerPermission {
		t.Errorf("a change allocates %d bytes for each permission, want at most %d", got, maxBytesPerPermission)
	}
}

// BenchmarkGrantAndRevoke adds one permission to a large role, and removes it again. 6,800 permissions with keys of 150
// bytes almost reach limit.AuthBytes.
func BenchmarkGrantAndRevoke(b *testing.B) {
	options := Options{FS: vfs.Default, MemTableBytes: 16 << 20, BlockCacheBytes: 8 << 20}
	for _, keyBytes := range []int{20, 150} {
		for _, permissions := range []int{1000, 6800} {
			b.Run(fmt.Sprintf("key=%d/permissions=%d", keyBytes, permissions), func(b *testing.B) {
				s := mustOpen(b, b.TempDir(), options)
				defer mustClose(b, s)
				var log entryBuilder
				role := addLargeRole(b, s, &log, permissions, keyBytes)

				b.ReportAllocs()
				for i := 0; b.Loop(); i++ {
					p := numberedPermission(2*(i*37%permissions)+1, keyBytes)
					applyAuth(b, s, &log,
						auth.Change{Op: auth.GrantPermission, Role: role, Permission: p},
						auth.Change{Op: auth.RevokePermission, Role: role, Permission: p})
				}
			})
		}
	}
}
