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
)

// scan is Scan for a file whose second stream has the bytes again, and delivers them in other parts.
func scan(file, again []byte) (*File, error) {
	return Scan(bytes.NewReader(file), func(read func(io.Reader) error) error {
		return read(iotest.HalfReader(bytes.NewReader(again)))
	})
}

// TestScanEqualsOpen covers an empty bucket, one with a single full leaf, and one with a branch.
func TestScanEqualsOpen(t *testing.T) {
	empty := sample(t, 0, 1)
	empty.versions = nil
	fullLeaf := sample(t, 0, 1)
	fullLeaf.versions[1].Value = make([]byte, leafBytes)
	encoder, err := zstd.NewWriter(nil)
	must(t, err)

	for i, s := range []state{empty, fullLeaf, sample(t, 5000, 100)} {
		file := export(t, s)
		want, wantVersions := read(t, file)

		for _, stream := range [][]byte{file, encoder.EncodeAll(file, nil)} {
			got, err := scan(stream, stream)
			must(t, err)
			versions, err := collect(got.Contents.Versions)
			must(t, err)

			g, w := got.Contents, want.Contents
			equal := got.Head == want.Head && g.Revision == w.Revision && got.Keys == want.Keys &&
				reflect.DeepEqual(versions, wantVersions) && slices.Equal(g.Leases, w.Leases) &&
				reflect.DeepEqual(g.Auth.Users(), w.Auth.Users()) && reflect.DeepEqual(g.Auth.Roles(), w.Auth.Roles())
			if !equal || !g.Auth.Enabled() {
				t.Errorf("state %d:\n have %+v\n want %+v", i, got, want)
			}
		}
	}
}

// TestScanRejectsOtherFiles: a file that bbolt has changed may have its records in any order, and several for a key.
func TestScanRejectsOtherFiles(t *testing.T) {
	good := export(t, sample(t, 5000, 100))
	flipped := slices.Clone(good)
	flipped[len(good)/2] ^= 1

	for name, file := range map[string][]byte{
		"empty":       nil,
		"truncated":   good[:len(good)/2],
		"no checksum": good[:len(good)-sha256.Size],
		"too long":    append(slices.Clone(good), 0),
		"flipped bit": flipped,
		"changed":     edit(t, good, func(tx *bbolt.Tx) error { return tx.DeleteBucket([]byte(bucketLeases)) }),
	} {
		if _, err := scan(file, file); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: got %v, want ErrInvalid", name, err)
		}
	}
}

// TestScanOfAReplacedFile: only the first stream was verified by the caller, so the second must be the same.
func TestScanOfAReplacedFile(t *testing.T) {
	s := sample(t, 3, 10)
	s.versions[1].Value = []byte("signed")
	file := export(t, s)
	forged := bytes.Replace(file, []byte("signed"), []byte("forged"), 1)

	for name, again := range map[string][]byte{
		"other keys":                      export(t, sample(t, 2, 10)),
		"another value":                   forged,
		"another value with its checksum": withSum(slices.Clone(forged[:len(forged)-sha256.Size])),
	} {
		f, err := scan(file, again)
		must(t, err)
		if versions, err := collect(f.Contents.Versions); err == nil {
			t.Errorf("%s: the versions are %+v", name, versions)
		}
	}
}

// FuzzScan is FuzzOpen for Scan.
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

		if file, err := scan(withSum(damaged), withSum(damaged)); err == nil {
			_, err := collect(file.Contents.Versions)
			must(t, err)
		}
	})
}
