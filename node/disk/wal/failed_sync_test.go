package wal

import (
	"errors"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/raft"
)

// After a failed sync, Linux keeps the data in the page cache but never writes it to disk. The next process can read
// that data, and would lose it only in a later power loss. Open therefore writes the end of the log again.
// vfstest.Mem.FailWriteback puts a file into that state. A workload (model_test.go) applies random operations both to
// the log and to a model of its content.

// The test fails each sync of a workload in turn, so that its data stays only in the page cache. It then reopens the
// log and continues writing. A later power loss must not lose anything.
func TestFailedSyncIsNotTrusted(t *testing.T) {
	options := Options{SegmentBytes: 4096, Create: true, Salt: testSalt}
	for sync := range 40 {
		disk := vfstest.NewMem()
		faulty := vfstest.NewFaulty(disk)
		l, _, err := Open(faulty, "log", options)
		must(t, err)

		// Run the workload until the chosen sync fails, and leave the newest segment's unsynced data in the cache only.
		o := &workload{rng: rand.New(rand.NewPCG(1, 1))}
		faulty.Set(vfstest.Rule{Ops: vfstest.OpSync, After: sync, Err: syscall.EIO})
		for err == nil {
			err = o.step(l)
		}
		numbers, err := listSegments(disk, "log")
		must(t, err, l.Close())
		must(t, disk.FailWriteback(l.path(numbers[len(numbers)-1])))

		// Restart without a power loss. Whatever Open returns counts as acknowledged from now on, so it becomes the
		// model.
		l, got, err := Open(disk, "log", options)
		must(t, err)
		o.model = model{start: got.LogStart, hard: got.Hard, entries: got.Entries}
		must(t, o.step(l), o.step(l), l.file.Sync(), l.Close())

		// Open tolerates some holes, such as a missing segment header, so check the individual records too.
		disk = disk.Crash(o.rng)
		must(t, Inspect(disk, "log", testSalt, func(r RecordInfo) error {
			if r.Kind == kindDamaged {
				t.Errorf("after failed sync %d: found the damaged range %+v, want none", sync, r)
			}
			return nil
		}))

		l, got, err = Open(disk, "log", options)
		if err != nil {
			t.Fatalf("after failed sync %d: Open error = %v, want nil", sync, err)
		}
		o.model.check(t, got, "after failed sync %d", sync)
		must(t, l.Close())
	}
}

// A torn write is one that a crash has interrupted. Open overwrites it with zeros, because its remains could otherwise
// fill a hole in a later write. That takes two syncs, and the test fails each of them. After the next Open, nothing of
// the torn write may remain on disk.
func TestFailedClearingIsRepeated(t *testing.T) {
	options := Options{SegmentBytes: 1 << 20, Create: true, Salt: testSalt}
	torn := vfstest.NewMem()
	l, _, err := Open(torn, "log", options)
	must(t, err)

	// Simulate a torn write whose first pages were lost, by putting bytes some way past the end of the log.
	path := l.path(l.number)
	payload := strings.Repeat("torn", pageBytes)
	_, err = l.file.WriteAt([]byte(payload), l.offset+4*pageBytes)
	must(t, err, l.file.Sync(), l.Close())

	for sync := range 2 {
		disk := torn.Clone()
		rule := vfstest.Rule{Ops: vfstest.OpSync, After: sync, Err: syscall.EIO}
		if _, _, err := Open(vfstest.NewFaulty(disk, rule), "log", options); !errors.Is(err, syscall.EIO) {
			t.Fatalf("Open with failing sync %d: error = %v, want EIO", sync, err)
		}
		must(t, disk.FailWriteback(path))

		l, _, err := Open(disk, "log", options)
		must(t, err)
		must(t, l.Close())

		content, err := vfs.ReadFile(disk.Crash(rand.New(rand.NewPCG(1, 1))), path, options.SegmentBytes)
		must(t, err)
		if strings.Contains(string(content), "torn") {
			t.Errorf("after failed sync %d: the torn write is still on disk, want it cleared", sync)
		}
	}
}

// Open reads the end of the log twice: once to replay it, and once to write it again. If a page becomes unreadable in
// between, Open must fail with errEvicted instead of overwriting that page with zeros.
//
// The entry spans several of Open's read windows, so that the second read cannot be served from memory. A page in its
// middle becomes unreadable after 0 to 4 reads, and one of these counts falls between the replay and the rewrite.
func TestOnlyVerifiedBytesAreWrittenAgain(t *testing.T) {
	options := Options{SegmentBytes: 4 * windowBytes, Create: true, Salt: testSalt}
	want := model{entries: []raft.Entry{entry(1, 1, strings.Repeat("x", 2*windowBytes))}}
	intact := vfstest.NewMem()
	l, _, err := Open(intact, "log", options)
	must(t, err)
	must(t, l.Append([]raft.Batch{{Entries: want.entries}}), l.Close())

	noticed := false
	for reads := range 5 {
		disk := intact.Clone()
		l, _, err := Open(vfstest.NewFaulty(disk, vfstest.Rule{
			Ops:   vfstest.OpRead,
			After: reads,
			From:  windowBytes,
			To:    windowBytes + pageBytes,
			Err:   syscall.EIO,
		}), "log", options)
		if err == nil {
			must(t, l.Close())
		}
		noticed = noticed || errors.Is(err, errEvicted)

		// Once the page is readable again, the entry must be intact.
		l, got, err := Open(disk, "log", options)
		must(t, err)
		want.check(t, got, "unreadable after %d reads", reads)
		must(t, l.Close())
	}

	if !noticed {
		t.Error("no Open returned errEvicted, so the test never failed a read between the replay and the rewrite")
	}
}
