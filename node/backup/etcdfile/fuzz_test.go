package etcdfile

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"slices"
	"testing"

	"go.etcd.io/bbolt"
)

// fuzzDatabase returns a bbolt database with users, leases, and keys in two leaves below a branch. nodes holds the file
// offset of each node's first page.
func fuzzDatabase(t testing.TB) (database []byte, nodes []int) {
	s := sample(t, 2, 10)
	s.versions[1].Value = bytes.Repeat([]byte("v"), leafBytes)
	file := export(t, s)
	database = file[:len(file)-sha256.Size]

	// A node starts with its own page number, unlike free pages and a node's further pages.
	for offset := 0; offset < len(database); offset += pageBytes {
		if binary.LittleEndian.Uint64(database[offset:]) == uint64(offset/pageBytes) {
			nodes = append(nodes, offset)
		}
	}
	return database, nodes
}

// FuzzOpen overwrites some bytes near the start of a node, and then gives the file a correct checksum, as etcd would if
// its disk returned wrong data. Open must either reject the file, or all of it must be readable.
func FuzzOpen(f *testing.F) {
	database, nodes := fuzzDatabase(f)
	for i := range nodes {
		f.Add(uint8(i), uint8(0), []byte{})
		f.Add(uint8(i), uint8(10), []byte{0xff, 0xff})                        // the number of elements
		f.Add(uint8(i), uint8(headerBytes+4), []byte{0xff, 0xff, 0xff, 0x7f}) // an offset or a size
	}

	f.Fuzz(func(t *testing.T, node, offset uint8, patch []byte) {
		damaged := slices.Clone(database)
		copy(damaged[nodes[int(node)%len(nodes)]+int(offset):], patch)

		file, err := OpenWithHistory(t.Context(), save(t, withSum(damaged)), t.TempDir())
		if err != nil {
			if len(patch) == 0 {
				t.Errorf("OpenWithHistory of the intact file: error = %v, want nil", err)
			}
			return
		}
		defer file.Close()

		_, versionsErr := collect(file.Contents.Versions)
		_, eventsErr := collect(file.Events())
		must(t, errors.Join(versionsErr, eventsErr))
	})
}

// Open rejects a branch node that is its own child. bbolt would descend into it until it runs out of memory.
func TestOpenRejectsAPageCycle(t *testing.T) {
	database, nodes := fuzzDatabase(t)
	// A node's flags are at offset 8 of its header, and a child's page number is at offset 8 of its element.
	branch := nodes[slices.IndexFunc(nodes, func(offset int) bool { return database[offset+8] == flagBranch })]

	for element := range 2 {
		damaged := slices.Clone(database)
		child := damaged[branch+headerBytes+element*elementBytes+8:]
		binary.LittleEndian.PutUint64(child, uint64(branch/pageBytes))

		if _, err := Open(t.Context(), save(t, withSum(damaged)), t.TempDir()); !errors.Is(err, ErrInvalid) {
			t.Errorf("child %d is the branch itself: Open error = %v, want ErrInvalid", element, err)
		}
	}
}

// bbolt stores a small bucket inline, as a leaf that it addresses as page 0. This test turns that leaf into a branch
// whose child is page 0, which is a cycle.
func TestOpenRejectsACycleInAnInlineBucket(t *testing.T) {
	const marker = "the only key"
	file := edit(t, export(t, sample(t, 0, 1)), func(tx *bbolt.Tx) error {
		must(t, tx.DeleteBucket([]byte(bucketRoles)))
		small, err := tx.CreateBucket([]byte(bucketRoles))
		must(t, err)
		return small.Put([]byte(marker), nil)
	})

	// The leaf's only key follows its header and its only element. Overwrite the flags and the element's child page.
	database := file[:len(file)-sha256.Size]
	node := database[bytes.Index(database, []byte(marker))-elementBytes-headerBytes:]
	node[8] = flagBranch
	binary.LittleEndian.PutUint64(node[headerBytes+8:], 0)

	if _, err := Open(t.Context(), save(t, withSum(database)), t.TempDir()); !errors.Is(err, ErrInvalid) {
		t.Errorf("Open: error = %v, want ErrInvalid", err)
	}
}
