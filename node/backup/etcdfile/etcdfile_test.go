package etcdfile

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"raftsman.dev/node/disk/extsort"
	"raftsman.dev/node/nodetest/errtest"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/engine/memory"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/limit"
)

var must = errtest.Must

// state is the content of a store, with the key versions in a slice.
type state struct {
	kv.Contents
	versions []kv.KeyValue
}

// sample returns a state with users, roles, leases, a deleted key and a leased key, plus the given number of additional
// keys with values of up to maxValue bytes. Its revision is keys+5, and the deleted and the leased key are its last two
// versions.
func sample(t testing.TB, keys, maxValue int) state {
	users := []auth.User{
		{Name: "root", Hash: "$2a$04$hash", Roles: []string{"root"}},
		{Name: "shop", NoPassword: true, Roles: []string{"shop"}},
	}

	roles := []auth.Role{
		{
			Name: "shop",
			Permissions: []auth.Permission{
				{Access: auth.Read, Key: "a"},
				auth.OnPrefix(auth.Write, "b"),
				auth.OnPrefix(auth.Read|auth.Write, "c"),
			},
		},
	}

	const authRevision = 7
	permissions, err := auth.Restore(authRevision, "secret token key", users, roles)
	must(t, err)

	s := state{
		Contents: kv.Contents{
			Revision: kv.Revision(keys + 5),
			Auth:     permissions,
			Leases:   []kv.Lease{{ID: 7, TTL: 60, RemainingTTL: 30}, {ID: -3, TTL: 5, NonRenewable: true}},
		},
	}

	rng := rand.New(rand.NewPCG(1, uint64(keys)))
	for i := range keys {
		value := bytes.Repeat([]byte{byte(i)}, 1+rng.IntN(maxValue))
		s.versions = append(s.versions, kv.KeyValue{
			Key:            fmt.Appendf(nil, "%x", rng.Uint64()),
			Value:          value,
			CreateRevision: 2,
			ModRevision:    kv.Revision(2 + i),
			Version:        3,
		})
	}

	s.versions = append(s.versions,
		kv.KeyValue{Key: []byte("deleted"), ModRevision: s.Revision},
		kv.KeyValue{
			Key:            []byte("leased"),
			Value:          []byte("v"),
			CreateRevision: 3,
			ModRevision:    s.Revision,
			Version:        2,
			Lease:          -3,
		})

	return s
}

// export loads s into a store, and returns the store's snapshot file. The changes apply before the file is written.
func export(t testing.TB, s state, changes ...func(*Export)) []byte {
	t.Helper()
	store, err := kv.Open("s", kv.Options{Engine: memory.New()})
	must(t, err)
	defer store.Close()

	s.Versions = func(yield func(kv.KeyValue, error) bool) {
		for i := 0; i < len(s.versions) && yield(s.versions[i], nil); i++ {
		}
	}
	loader, err := store.Load(s.Contents, kv.Applied{Index: 1, Term: 1})
	must(t, err)
	defer loader.Close()

	must(t, loader.Finish(kv.Completion{Auth: s.Auth, Leases: s.Leases}))
	v := store.View()
	defer v.Close()

	e, err := NewExport(v, extsort.Resources{MemoryBytes: 64 << 10}, func(int) error { return nil })
	must(t, err)
	for _, change := range changes {
		change(e)
	}

	var file bytes.Buffer
	sum, err := e.Write(&file)
	must(t, err)
	if int64(file.Len()) != e.Bytes() {
		t.Fatalf("Write wrote %d bytes, want Bytes() = %d", file.Len(), e.Bytes())
	}

	return append(file.Bytes(), sum...)
}

// save writes the file to a temporary directory.
func save(t *testing.T, file []byte) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "snapshot")
	must(t, os.WriteFile(path, file, 0o600))
	return path
}

// withSum turns a bbolt database into a snapshot file, by appending its checksum.
func withSum(database []byte) []byte {
	sum := sha256.Sum256(database)
	return append(slices.Clone(database), sum[:]...)
}

// edit modifies a snapshot file with the bbolt library, and returns the new file. It runs bbolt's consistency check
// before and after the change.
func edit(t *testing.T, file []byte, change func(*bbolt.Tx) error) []byte {
	t.Helper()
	path := save(t, file[:len(file)-sha256.Size])
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true})
	must(t, err)

	check := func(tx *bbolt.Tx) (err error) {
		for found := range tx.Check() {
			err = errors.Join(err, found)
		}
		return err
	}

	must(t, errors.Join(db.View(check), db.Update(change), db.View(check), db.Close()))
	database, err := os.ReadFile(path)
	must(t, err)
	return withSum(database)
}

// read opens a snapshot file, and returns its metadata and all key versions.
func read(t *testing.T, file []byte) (*File, []kv.KeyValue) {
	t.Helper()
	f, err := Open(t.Context(), save(t, file), t.TempDir())
	must(t, err)
	defer f.Close()
	var all []kv.KeyValue
	for v, err := range f.Contents.Versions {
		must(t, err)
		all = append(all, v)
	}
	return f, all
}

// A state survives being exported and read again, for each height of the file's B+tree. bbolt must also accept the
// file, and must be able to modify it.
func TestRoundTrip(t *testing.T) {
	for name, size := range map[string]struct{ keys, maxValue int }{
		"a single leaf":   {keys: 0, maxValue: 1},
		"one branch node": {keys: 5000, maxValue: 100},
		// The values are so large that there are more leaves than the fanOut children of one branch node.
		"two levels of branch nodes": {keys: (fanOut + 20) * 2, maxValue: leafBytes + 50_000},
	} {
		t.Run(name, func(t *testing.T) {
			want := sample(t, size.keys, size.maxValue)
			file := export(t, want)
			f, versions := read(t, file)
			got := f.Contents
			if got.Revision != want.Revision {
				t.Errorf("Revision = %d, want %d", got.Revision, want.Revision)
			}
			if f.Keys != size.keys+1 { // including the leased key
				t.Errorf("Keys = %d, want %d", f.Keys, size.keys+1)
			}
			if !reflect.DeepEqual(versions, want.versions) {
				t.Errorf("got %d versions that differ from the %d exported", len(versions), len(want.versions))
			}
			if !slices.Equal(got.Leases, want.Leases) {
				t.Errorf("Leases = %v, want %v", got.Leases, want.Leases)
			}

			wantSameUsersAndRoles(t, got.Auth, want.Auth)
			if key := want.Auth.TokenKey(); bytes.Contains(file, []byte(key)) || got.Auth.TokenKey() == key {
				t.Error("the file contains the secret key for tokens, want it to stay in the store")
			}
			wantBboltToDeleteKeys(t, file)
		})
	}
}

// wantSameUsersAndRoles checks that the import has kept the users and roles, and that authentication is still enabled.
func wantSameUsersAndRoles(t *testing.T, imported, original *auth.State) {
	t.Helper()
	users := slices.Clone(imported.Users())
	for i := range users {
		users[i].Number-- // the import increments it to invalidate old tokens
	}

	if !imported.Enabled() {
		t.Error("authentication is disabled, want it to be enabled")
	}
	if !reflect.DeepEqual(users, original.Users()) {
		t.Errorf("users = %v, want %v", users, original.Users())
	}
	if !reflect.DeepEqual(imported.Roles(), original.Roles()) {
		t.Errorf("roles = %v, want %v", imported.Roles(), original.Roles())
	}
}

// wantBboltToDeleteKeys deletes all but the first few key records, which makes bbolt rebalance the tree, as a
// compaction in etcd does. The tree must then pass bbolt's consistency check.
func wantBboltToDeleteKeys(t *testing.T, file []byte) {
	t.Helper()
	from := encodeRevision(4, 0)
	edit(t, file, func(tx *bbolt.Tx) error {
		c := tx.Bucket([]byte(bucketKeys)).Cursor()
		for key, _ := c.Seek(from); key != nil; key, _ = c.Seek(from) {
			must(t, c.Delete())
		}
		return nil
	})
}

// A tree never takes more pages than maxPages predicts, even if each leaf wastes most of a page. The value sizes are
// chosen around the size at which a leaf is full, and the counts around the size of a branch node.
func TestPlannedPagesSuffice(t *testing.T) {
	for _, value := range []int{
		0,
		leafBytes - 2*headerBytes - revisionBytes + 1,
		leafBytes - elementBytes - revisionBytes,
		leafBytes + pageBytes,
	} {
		for _, n := range []int{0, 1, 2, fanOut, fanOut + 1} {
			b := bucketOf("b", slices.Repeat([]record{{encodeRevision(1, 0), make([]byte, value)}}, n)...)
			w := &pageWriter{out: sha256.New()}
			_, err := w.writeTree(b.each)
			must(t, err)
			if pages := w.next; pages > b.size.maxPages() {
				t.Errorf("%d values of %d bytes take %d pages, want at most %d", n, value, pages, b.size.maxPages())
			}
		}
	}
}

// The bytes of a leaf are a stored format that must not change.
func TestGoldenLeaf(t *testing.T) {
	var out bytes.Buffer
	const pageNumber = 2 // the first field of the header
	w := &pageWriter{out: &out, next: pageNumber}

	r := encodeVersion(new([]byte), kv.KeyValue{
		Key:            []byte("k"),
		Value:          []byte("v"),
		CreateRevision: 2,
		ModRevision:    5,
		Version:        3,
		Lease:          7,
	}, 1)

	_, err := w.writeTree(bucketOf("b", r).each)
	must(t, err)
	const want = "0200000000000000" + "0200" + "0100" + "00000000" + // header
		"00000000" + "10000000" + "11000000" + "0e000000" + // element
		"0000000000000005" + "5f" + "0000000000000001" + // key: revision 5, "_", change 1
		"0a016b" + "1002" + "1805" + "2003" + "2a0176" + "3007" // value: the fields of mvccpb.KeyValue
	if got := hex.EncodeToString(bytes.TrimRight(out.Bytes(), "\x00")); got != want {
		t.Errorf("leaf:\n got  %s\n want %s", got, want)
	}
	if out.Len() != pageBytes {
		t.Errorf("the leaf takes %d bytes, want %d", out.Len(), pageBytes)
	}
}

// The last record always has the file's revision, even if no key has it, because etcdutl raises the revision from
// there.
func TestLastRecordHasTheFileRevision(t *testing.T) {
	s := sample(t, 3, 10)
	// Drop the deleted and the leased key, so that no key has the file's revision.
	s.versions = s.versions[:3]
	s.Revision = 1000
	file := edit(t, export(t, s), func(tx *bbolt.Tx) error {
		if key, _ := tx.Bucket([]byte(bucketKeys)).Cursor().Last(); !bytes.Equal(key, encodeRevision(1000, 0)) {
			t.Errorf("key of the last record = %x, want revision 1000", key)
		}
		return nil
	})
	f, versions := read(t, file)
	if f.Contents.Revision != 1000 {
		t.Errorf("Revision = %d, want 1000", f.Contents.Revision)
	}
	if len(versions) != 3 {
		t.Errorf("got %d versions, want 3", len(versions))
	}
}

// A key whose lease is not in the file is imported without a lease.
func TestKeyWithMissingLeaseIsDetached(t *testing.T) {
	file := edit(t, export(t, sample(t, 0, 1)), func(tx *bbolt.Tx) error {
		return tx.DeleteBucket([]byte(bucketLeases))
	})
	f, versions := read(t, file)
	if f.Keys != 1 {
		t.Errorf("Keys = %d, want 1", f.Keys)
	}
	if f.Detached != 1 {
		t.Errorf("Detached = %d, want 1", f.Detached)
	}
	if got := versions[1].Lease; got != 0 {
		t.Errorf("Lease = %d, want 0", got)
	}
}

// CheckLimits reports a file that has more leases than a member can hold.
func TestCheckLimitsReportsTooManyLeases(t *testing.T) {
	f, _ := read(t, export(t, sample(t, 0, 1)))
	must(t, f.CheckLimits())

	f.Contents.Leases = make([]kv.Lease, limit.MaxLeases+1)
	if err := f.CheckLimits(); !errors.Is(err, limit.ErrLeases) {
		t.Errorf("CheckLimits: error = %v, want ErrLeases", err)
	}
}

// Open rejects each kind of damage with a specific error. "At the source" means that the database was already damaged
// when etcd computed the checksum, so the checksum is correct.
func TestOpenRejectsInvalidFiles(t *testing.T) {
	good := export(t, sample(t, 5000, 100))
	database := good[:len(good)-sha256.Size]
	with := func(bucket string, key []byte, value string) []byte {
		return edit(t, good, func(tx *bbolt.Tx) error { return tx.Bucket([]byte(bucket)).Put(key, []byte(value)) })
	}
	flipped, zeroed := slices.Clone(good), slices.Clone(database)
	flipped[len(good)/2] ^= 1
	clear(zeroed[8*pageBytes : 9*pageBytes]) // the first leaf of the keys

	for name, test := range map[string]struct {
		file []byte
		want string
	}{
		"empty":                {nil, "does not end with a checksum"},
		"cut":                  {database, "does not end with a checksum"},
		"flipped bit":          {flipped, "checksum is wrong"},
		"no database":          {withSum(make([]byte, 4*pageBytes)), "invalid database"},
		"cut at the source":    {withSum(database[:11*pageBytes]), "not a valid snapshot"},
		"zeroed at the source": {withSum(zeroed), "database is damaged"},
		"another database": {
			edit(t, good, func(tx *bbolt.Tx) error { return tx.DeleteBucket([]byte(bucketKeys)) }),
			"not an etcd database",
		},
		"newer version":    {with(bucketMeta, []byte(keyStorageVersion), "3.9.0"), `storage version "3.9.0"`},
		"invalid revision": {with(bucketKeys, []byte("x"), ""), "bucket key is damaged"},
		"invalid version":  {with(bucketKeys, encodeRevision(2, 0), "\xff"), "bucket key is damaged"},
		"invalid lease":    {with(bucketLeases, []byte("x"), "\xff"), "bucket lease is damaged"},
		"invalid switch":   {with(bucketAuth, []byte(keyAuthEnabled), "\x02"), "bucket auth is damaged"},
		"invalid user":     {with(bucketUsers, []byte("x"), "\xff"), "bucket authUsers is damaged"},
	} {
		_, err := Open(t.Context(), save(t, test.file), t.TempDir())
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: Open error = %v, want it to contain %q", name, err, test.want)
		}
	}
}
