package kv

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/disk/extsort"
	diskfs "raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/store/auth"
)

// mixedContents returns about 10 MB of keys in an order that is unrelated to their revisions. Some keys contain zero
// bytes, have a lease or have a large value. The newest revision has a put and a deletion.
func mixedContents() Contents {
	const keys = 6000
	var all []KeyValue
	for i := range keys {
		kv := KeyValue{
			Key:            fmt.Appendf(nil, "%c%x", i%3, uint32(i)*2654435761),
			Value:          bytes.Repeat([]byte{byte(i)}, i%5*i%4000),
			CreateRevision: 2,
			ModRevision:    Revision(2 + i/3),
			Version:        1,
			Lease:          []int64{0, 7, 0, -1}[i%4],
		}
		all = append(all, kv)
	}

	newest := all[keys-1].ModRevision
	all = append(all, KeyValue{Key: []byte("deleted"), ModRevision: newest})
	return Contents{
		Revision: newest,
		Auth:     auth.New(),
		Leases:   []Lease{{ID: 7, TTL: 60}, {ID: -1, TTL: 60}},
		Versions: versions(all...),
	}
}

// sortingWith returns a Sorting whose memory holds a part of mixedContents, and whose volume has room for the given
// number of checks.
func sortingWith(t *testing.T, checks int) Sorting {
	scratch := &extsort.Scratch{FS: diskfs.OS(), Dir: t.TempDir(), Reserve: func(int64) int64 { return 0 }}
	t.Cleanup(func() {
		if left := scratch.Bytes(); left > 0 {
			t.Errorf("the load has left a scratch file of %d bytes", left)
		}
	})

	hasRoom := func(int64) bool {
		checks--
		return checks >= 0
	}
	return Sorting{Resources: extsort.Resources{MemoryBytes: 256 << 10, Scratch: scratch}, HasRoom: hasRoom}
}

// Wherever the bulk load ends, the store has the same state and checksums as if all keys were written in batches.
func TestBulkLoadEqualsBatches(t *testing.T) {
	load := func(sorting Sorting) (state string) {
		fs := vfs.NewMem()
		s := mustOpen(t, "s", Options{FS: fs})
		c := mixedContents()
		l, err := s.LoadWith(c, Applied{Index: 1, Term: 1}, sorting)
		must(t, err)
		must(t, l.Finish(Completion{Auth: c.Auth, Leases: c.Leases}))
		l.Close()
		_, _, err = s.Hash(t.Context()) // reads all large values, which were written before the sorted keys
		must(t, err)
		mustClose(t, s)

		s = mustOpen(t, "s", Options{FS: fs})
		defer mustClose(t, s)
		v := s.View()
		defer mustClose(t, v)
		must(t, v.CheckInvariants())

		hash, _, err := s.Hash(t.Context())
		must(t, err)
		return fmt.Sprintf("hash %x, state hash %x, history sum %x", hash, v.Applied().StateHash, v.HistorySum())
	}

	want := load(sortingWith(t, 0))
	for name, sorting := range map[string]Sorting{
		"at the newest revision": sortingWith(t, 1000),
		"for lack of disk space": sortingWith(t, 2),
		"for lack of memory":     {Resources: extsort.Resources{MemoryBytes: 64 << 10}},
	} {
		if got := load(sorting); got != want {
			t.Errorf("a bulk load that ends %s has the %s, want %s", name, got, want)
		}
	}
}

// A bulk load frees its scratch file once space is short.
func TestBulkLoadGivesUpItsDiskSpace(t *testing.T) {
	sorting := sortingWith(t, 2)
	s := mustOpen(t, "s", Options{FS: vfs.NewMem()})
	defer mustClose(t, s)

	c := mixedContents()
	all := c.Versions
	var largest, last int64
	c.Versions = func(yield func(KeyValue, error) bool) {
		for kv := range all {
			if kv.ModRevision < c.Revision {
				last = sorting.Scratch.Bytes()
				largest = max(largest, last)
			}
			if !yield(kv, nil) {
				return
			}
		}
	}
	l, err := s.LoadWith(c, Applied{Index: 1, Term: 1}, sorting)
	must(t, err)
	l.Close()

	if largest == 0 {
		t.Error("the load has not used the scratch file while there was room")
	}
	if last > 0 {
		t.Errorf("the scratch file still has %d bytes before the last keys, want 0", last)
	}
}

// The sorted keys are written after the source has ended, so the source cannot stop that part of a load.
func TestBulkLoadStopsWhileItWrites(t *testing.T) {
	stop := errors.New("stop")
	for name, test := range map[string]struct {
		interrupted func() error
		makeRoom    func(int) error
	}{
		"interrupted": {interrupted: func() error { return stop }},
		"full disk":   {makeRoom: func(int) error { return stop }},
	} {
		s := mustOpen(t, "s", Options{FS: vfs.NewMem(), MakeRoom: test.makeRoom})
		only := KeyValue{Key: []byte("a"), CreateRevision: 2, ModRevision: 2, Version: 1}
		c := Contents{Revision: 3, Versions: versions(only), Interrupted: test.interrupted}
		if _, err := s.Load(c, Applied{Index: 1, Term: 1}); !errors.Is(err, stop) {
			t.Errorf("%s: error = %v, want %v", name, err, stop)
		}
		mustClose(t, s)
	}
}
