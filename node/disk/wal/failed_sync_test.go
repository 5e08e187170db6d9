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

// The test fails each sync of a workload in turn, so that its data stays only in the page cache. It then reopens the
// log and continues writing. A later power loss must not lose anything.
func TestFailedSyncIsNotTrusted(t *testing.T) {
	options := Options{SegmentBytes: 4096, Create: true, Salt: testSalt}
	for sync := range 40 {
		disk := vfstest.NewMem()
		faulty := vfstest.NewFaulty(disk)
		l, _, err := Open(faulty, "log", options)
		must(t, err)

		o := &workload{rng: rand.New(rand.NewPCG(1, 1))}
		faulty.Set(vfstest.Rule{Ops: vfstest.OpSync, After: sync, Err: syscall.EIO})
		for err == nil {
			err = o.step(l)
		}
		numbers, err := listSegments(disk, "log")
		must(t, err, l.Close())
		must(t, disk.FailWriteback(l.path(numbers[len(numbers)-1])))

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

// The test fails each sync of an Open that is clearing a torn write. After the next Open, nothing of the torn write may
// remain on disk, where it could fill a hole in a later write.
func TestFailedClearingIsRepeated(t *testing.T) {
	options := Options{SegmentBytes: 1 << 20, Create: true, Salt: testSalt}
	torn := vfstest.NewMem()
	l, _, err := Open(torn, "log", options)
	must(t, err)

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

// Open rewrites the end of the log. The test makes one page there unreadable at each point during Open. Open may then
// fail, but it must not overwrite that page with wrong data.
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

		l, got, err := Open(disk, "log", options)
		must(t, err)
		want.check(t, got, "unreadable after %d reads", reads)
		must(t, l.Close())
	}

	if !noticed {
		t.Error("no Open returned errEvicted, so the test never failed a read between the replay and the rewrite")
	}
}
