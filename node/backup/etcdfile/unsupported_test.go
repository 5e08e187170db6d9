package etcdfile

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/limit"
)

// These tests use the helpers in etcdfile_test.go: sample builds a store state, export writes it as a snapshot file,
// and read opens such a file.

// stored is a record to put into a bucket. A nil value deletes the record.
type stored struct {
	bucket string
	record
}

// withRecords returns a copy of the snapshot file with the given records changed.
func withRecords(t *testing.T, file []byte, all ...stored) []byte {
	return edit(t, file, func(tx *bbolt.Tx) (err error) {
		for _, s := range all {
			b := tx.Bucket([]byte(s.bucket))
			if s.value == nil {
				err = errors.Join(err, b.Delete(s.key))
			} else {
				err = errors.Join(err, b.Put(s.key, s.value))
			}
		}
		return err
	})
}

func storedRole(t *testing.T, name string, permissions ...auth.Permission) stored {
	value, err := proto.Marshal(toRole(auth.Role{Name: name, Permissions: permissions}))
	must(t, err)
	return stored{bucketRoles, record{[]byte(name), value}}
}

// storedUser encodes a user without validating the role names, as older etcd versions did.
func storedUser(t *testing.T, name, hash string, roles ...string) stored {
	value, err := proto.Marshal(&authpb.User{Name: []byte(name), Password: []byte(hash)})
	must(t, err)
	for _, role := range roles {
		value = protowire.AppendString(protowire.AppendTag(value, rolesField, protowire.BytesType), role)
	}
	return stored{bucketUsers, record{[]byte(name), value}}
}

func storedVersion(t *testing.T, v kv.KeyValue) stored {
	r := encodeVersion(new([]byte), v, 0)
	return stored{bucketKeys, r}
}

// accessOf lists the permissions that the user "shop" has on the keys a, m and z.
func accessOf(s *auth.State) (allowed string) {
	rights, _ := s.RightsOf(auth.Caller{Name: "shop"})
	for _, key := range []string{"a", "m", "z"} {
		for i, verb := range []string{"read", "write"} {
			if rights.Check(auth.Access(1+i), auth.RangeOf([]byte(key), nil)) == nil {
				allowed += fmt.Sprintf("%s %s;", verb, key)
			}
		}
	}
	return allowed
}

// Each case adds data that etcd has accepted but Raftsman does not. The import must succeed with the expected note,
// must not grant additional permissions, and must produce a state that can be exported again. In every case, the user
// "shop" may legitimately do nothing but read the key a.
func TestUnsupportedEntriesAreImportedWithANote(t *testing.T) {
	const both = auth.Read | auth.Write
	good := export(t, sample(t, 0, 1))
	long := strings.Repeat("z", limit.BoundBytes+1)
	everything := auth.OnPrefix(both, "")
	// shopWith gives the user's role the additional permission p, and shopAlsoIn gives the user an additional role with
	// all permissions. putOf writes a key at revision 9, with the given create revision and version.
	shopWith := func(p auth.Permission) []stored {
		return []stored{storedRole(t, "shop", auth.Permission{Access: auth.Read, Key: "a"}, p)}
	}
	shopAlsoIn := func(role string) []stored {
		return []stored{storedRole(t, role, everything), storedUser(t, "shop", "", "shop", role)}
	}
	manyRoles := []string{"shop"}
	for i := range limit.UserRoles {
		manyRoles = append(manyRoles, fmt.Sprint("missing", i))
	}
	putOf := func(key string, create kv.Revision, version int64) []stored {
		v := kv.KeyValue{Key: []byte(key), CreateRevision: create, ModRevision: 9, Version: version}
		return []stored{storedVersion(t, v)}
	}

	for name, test := range map[string]struct {
		records []stored
		note    string // a part of the expected note, or "" for no note
	}{
		"empty range":        {shopWith(auth.Permission{Access: both, Key: "m", End: "m"}), "allows nothing"},
		"inverted range":     {shopWith(auth.Permission{Access: both, Key: "z", End: "a"}), "allows nothing"},
		"from the empty key": {shopWith(auth.Permission{Access: both, End: "\x00"}), "allows nothing"},
		"unknown access":     {shopWith(auth.Permission{Access: 7, Key: "m"}), "allows nothing"},
		"long bound":         {shopWith(auth.Permission{Access: both, Key: "a", End: long}), "a bound has more"},
		"long role":          {shopAlsoIn(long), "is left out: a name"},
		"role in Latin-1":    {shopAlsoIn("b\xfcro"), `role "b\xfcro" is left out`},
		"user in Latin-1":    {[]stored{storedUser(t, "j\xf6rg", "", "root")}, `user "j\xf6rg" is left out`},
		"long hash":          {[]stored{storedUser(t, "shop", long, "shop")}, "the password of user"},
		"missing roles":      {[]stored{storedUser(t, "shop", "", "shop", "", "gone", "shop")}, ""},
		"many roles":         {[]stored{storedUser(t, "shop", "", manyRoles...)}, "1 roles of user"},
		"no root":            {[]stored{{bucketUsers, record{key: []byte("root")}}}, "stays enabled"},
		"auth revision 0":    {[]stored{{bucketAuth, record{[]byte(keyAuthRevision), make([]byte, 8)}}}, ""},
		"negative TTL":       {[]stored{{bucketLeases, encodeLease(kv.Lease{ID: 9, TTL: -1})}}, "TTL of 2 s"},
		"huge TTL":           {[]stored{{bucketLeases, encodeLease(kv.Lease{ID: 9, TTL: 1 << 62})}}, "9000000000 s"},
		"empty key":          {putOf("", 9, 1), "with an empty key"},
		"no create revision": {putOf("k", 0, 1), "impossible version"},
		"negative version":   {putOf("k", 9, -1), "impossible version"},
		"deleted long key":   {putOf(long, 0, 0), ""},
	} {
		t.Run(name, func(t *testing.T) {
			f, versions := read(t, withRecords(t, good, test.records...))
			must(t, f.CheckLimits())
			notes := strings.Join(f.Notes(), "; ")
			if !strings.Contains(notes, test.note) || (notes == "") != (test.note == "") {
				t.Errorf("Notes() = %q, want %q", notes, test.note)
			}

			// The imported state needs no further changes. Only the missing root user is reported again.
			again, _ := read(t, export(t, state{Contents: f.Contents, versions: versions}))
			if !again.Contents.Auth.Enabled() {
				t.Error("authentication is disabled after the import, want it to stay enabled")
			}
			if got, want := accessOf(again.Contents.Auth), "read a;"; got != want {
				t.Errorf("permissions after the import = %q, want %q", got, want)
			}
			if len(again.Notes()) > 0 && name != "no root" {
				t.Errorf("after another export: Notes() = %q, want none", again.Notes())
			}
		})
	}
}

// In etcd, a role can have two permissions for the same keys. After the import, both apply, and one revocation removes
// both.
func TestRepeatedPermissionsBothApply(t *testing.T) {
	role := storedRole(t, "shop",
		auth.Permission{Access: auth.Read, Key: "m"},
		auth.Permission{Access: auth.Write, Key: "m"},
	)
	f, _ := read(t, withRecords(t, export(t, sample(t, 0, 1)), role))

	revoke := &auth.Change{Op: auth.RevokePermission, Role: "shop", Permission: auth.Permission{Key: "m"}}
	revoked, err := f.Contents.Auth.Apply(revoke)
	must(t, err)
	if got, want := accessOf(f.Contents.Auth), "read m;write m;"; got != want {
		t.Errorf("permissions = %q, want %q", got, want)
	}
	if got := accessOf(revoked); got != "" {
		t.Errorf("permissions after the revocation = %q, want none", got)
	}
}

// An overlong key is user data, so it fails the import unless the user asks to skip it.
func TestLongKeyIsSkippedOnlyOnRequest(t *testing.T) {
	// Add one key of exactly the maximum length, and one that is a byte longer.
	var records []stored
	for i, size := range []int{limit.KeyBytes, limit.KeyBytes + 1} {
		v := kv.KeyValue{Key: make([]byte, size), CreateRevision: 2, ModRevision: kv.Revision(8 + i), Version: 1}
		records = append(records, storedVersion(t, v))
	}
	f, err := Open(t.Context(), save(t, withRecords(t, export(t, sample(t, 0, 1)), records...)), t.TempDir())
	must(t, err)
	defer f.Close()

	err = f.CheckLimits()
	if !errors.Is(err, limit.ErrKeyBytes) || !strings.Contains(err.Error(), "--skip-long-keys") {
		t.Errorf("CheckLimits: error = %v, want ErrKeyBytes with a hint about --skip-long-keys", err)
	}

	// The short leased key from sample and the key of the maximum length remain.
	f.SkipLongKeys()
	versions, err := collect(f.Contents.Versions)
	must(t, errors.Join(err, f.CheckLimits()))
	if len(versions) != 2 {
		t.Errorf("got %d versions, want 2", len(versions))
	}
	if f.Keys != 2 {
		t.Errorf("Keys = %d, want 2", f.Keys)
	}
	const want = "the key of 8193 bytes"
	if !slices.ContainsFunc(f.Notes(), func(note string) bool { return strings.HasPrefix(note, want) }) {
		t.Errorf("Notes() = %q, want a note that starts with %q", f.Notes(), want)
	}
}
