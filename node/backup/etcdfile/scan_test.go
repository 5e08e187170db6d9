package etcdfile

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"reflect"
	"slices"
	"testing"
	"testing/iotest"

	"github.com/klauspost/compress/zstd"
	"go.etcd.io/bbolt"

	"raftsman.dev/node/store/engine/memory"
	"raftsman.dev/node/store/kv"
)

// These tests use the helpers in etcdfile_test.go: sample builds a store state, export writes it as a snapshot file,
// and read opens such a file.

// scan reads a whole file as a stream, in two passes if it has its keys first.
func scan(file []byte) (*File, []kv.KeyValue, error) {
	f, err := Scan(iotest.HalfReader(bytes.NewReader(file)), Bounds{})
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()

	if f.NeedsRescan() {
		if f, err = f.Rescan(bytes.NewReader(file)); err != nil {
			return nil, nil, err
		}
		defer f.Close()
	}

	versions, err := collect(f.Contents.Versions)
	return f, versions, err
}

// Scan returns the same result as Open, with and without compression, and in both layouts. The cases cover an empty key
// bucket, a single full leaf, and a tree with a branch.
func TestScanEqualsOpen(t *testing.T) {
	empty := sample(t, 0, 1)
	empty.versions = nil
	fullLeaf := sample(t, 0, 1)
	fullLeaf.versions[1].Value = make([]byte, leafBytes)
	encoder, err := zstd.NewWriter(nil)
	must(t, err)

	for i, s := range []state{empty, fullLeaf, sample(t, 5000, 100)} {
		file := export(t, s)
		earlier := export(t, s, putKeysFirst)
		want, wantVersions := read(t, file)

		for _, stream := range [][]byte{file, encoder.EncodeAll(file, nil), earlier, encoder.EncodeAll(earlier, nil)} {
			got, versions, err := scan(stream)
			must(t, err)

			check := func(field string, got, want any) {
				t.Helper()
				if !reflect.DeepEqual(got, want) {
					t.Errorf("state %d: %s = %+v, want %+v", i, field, got, want)
				}
			}
			check("Head", got.Head, want.Head)
			check("Revision", got.Contents.Revision, want.Contents.Revision)
			check("Keys", got.Keys, want.Keys)
			check("Versions", versions, wantVersions)
			check("Leases", got.Contents.Leases, want.Contents.Leases)
			check("Users", got.Contents.Auth.Users(), want.Contents.Auth.Users())
			check("Roles", got.Contents.Auth.Roles(), want.Contents.Auth.Roles())
			check("Auth.Enabled", got.Contents.Auth.Enabled(), true)
		}
	}
}

// Scan can verify a stream only at its end, so damage must be reported at the latest when the iteration ends.
func TestScanReportsDamageByTheEndOfTheVersions(t *testing.T) {
	good := export(t, sample(t, 5000, 100))
	flipped := slices.Clone(good)
	flipped[len(good)/2] ^= 1

	for name, c := range map[string]struct {
		file []byte
		want error
	}{
		"empty":       {nil, ErrInvalid},
		"truncated":   {good[:len(good)/2], ErrInvalid},
		"too long":    {append(slices.Clone(good), 0), ErrInvalid},
		"flipped bit": {flipped, ErrInvalid},
		"no checksum": {good[:len(good)-sha256.Size], ErrNoChecksum},
	} {
		if _, _, err := scan(c.file); !errors.Is(err, c.want) {
			t.Errorf("%s: error = %v, want %v", name, err, c.want)
		}
	}
}

// A file from another program may have its records in any order, and several records for one key. Scan must reject it
// within the first pages, because the caller can only fall back to opening it on disk if it has not started loading the
// stream.
func TestScanRejectsOtherLayoutsAtOnce(t *testing.T) {
	good := export(t, sample(t, 5000, 100))
	changed := edit(t, good, func(tx *bbolt.Tx) error { return tx.DeleteBucket([]byte(bucketLeases)) })

	var reordered bytes.Buffer
	users := bucketOf(bucketAuth, record{key: []byte(keyAuthEnabled), value: []byte{0}})
	_, err := (&Export{buckets: []bucket{users}, pages: 10}).Write(&reordered)
	must(t, err)

	for name, file := range map[string][]byte{"changed by bbolt": changed, "another order": reordered.Bytes()} {
		// The stream fails with another error if Scan reads more than four pages.
		const firstPages = 4 * pageBytes
		stream := io.MultiReader(bytes.NewReader(file[:firstPages]), iotest.ErrReader(errors.New("read on")))
		_, err := Scan(stream, Bounds{})
		if !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: Scan error = %v, want ErrInvalid", name, err)
		}
	}
}

// FuzzScan loads damaged files into a store, as a restore does before it has verified the checksum. This must not
// panic.
func FuzzScan(f *testing.F) {
	database, nodes := fuzzDatabase(f)
	for i := range nodes {
		f.Add(uint8(i), uint8(10), []byte{0xff, 0xff})                        // the number of elements
		f.Add(uint8(i), uint8(12), []byte{0xff, 0xff, 0xff, 0xff})            // the number of pages
		f.Add(uint8(i), uint8(headerBytes+8), []byte{0xff, 0xff, 0xff, 0xff}) // the size of a key
	}

	f.Fuzz(func(t *testing.T, node, offset uint8, patch []byte) {
		damaged := slices.Clone(database)
		copy(damaged[nodes[int(node)%len(nodes)]+int(offset):], patch)

		file, err := Scan(bytes.NewReader(withSum(damaged)), Bounds{})
		if err != nil {
			return
		}

		store, err := kv.Open("store", kv.Options{Engine: memory.New(), CacheSlots: 16})
		must(t, err)
		defer store.Close()
		if loader, err := store.Load(file.Contents, kv.Applied{Index: 1, Term: 1}); err == nil {
			loader.Close()
		}
	})
}
