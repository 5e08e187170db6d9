package kv

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"raftsman.dev/node/store/engine/valuefile"
	"raftsman.dev/node/version"
)

// TestReadsDuringApply reads while batches are applied and flushed and snapshots replace the state. Every read must
// see whole transactions that match the revision it returns, and no reader may see an older state than before.
func TestReadsDuringApply(t *testing.T) { onEachEngine(t, testReadsDuringApply) }

func testReadsDuringApply(t *testing.T, g testEngine) {
	s := mustOpen(t, "s", g.options("s"))
	var done atomic.Bool
	var readers sync.WaitGroup
	for reader := range 3 {
		readers.Go(func() { readConcurrently(t, s, reader, &done) })
	}

	// The store ahead applies every entry. In even rounds s applies them too, and in odd rounds it receives them as a
	// snapshot.
	ahead := mustOpen(t, "ahead", g.options("ahead"))
	index := uint64(0)
	for round := range 6 {
		for range 40 {
			entries := pairedPuts(index+1, 5)
			index += 5
			mustApply(t, ahead, entries)
			if round%2 == 0 {
				mustApply(t, s, entries)
			}
		}
		if err := s.Flush(); err != nil {
			t.Error(err)
		}
		if round%2 == 1 {
			sendSnapshot(t, ahead, s)
		}
	}

	done.Store(true)
	readers.Wait()
	if a, b := hashOf(t, s), hashOf(t, ahead); a != b {
		t.Errorf("final state hash = %s, want %s", a, b)
	}

	mustClose(t, s)
	mustClose(t, ahead)
}

// pairedPuts returns entries that each write the entry's index to two keys.
func pairedPuts(first uint64, n int) []Entry {
	var entries []Entry
	for i := first; i < first+uint64(n); i++ {
		value := fmt.Appendf(nil, "%d", i)
		c := Command{
			ID:    CommandID{Origin: 1, Incarnation: 1, Seq: i},
			Floor: i,
			Txn: Txn{Success: []Op{
				{Put: &PutRequest{Key: []byte("a"), Value: value}}, {Put: &PutRequest{Key: []byte("z"), Value: value}},
			}},
		}
		entries = append(entries, Entry{Index: i, Term: 1, Command: c.AppendTo(nil)})
	}
	return entries
}

// readConcurrently alternately reads both keys and one key of pairedPuts until done is set, and checks each result.
func readConcurrently(t *testing.T, s *Store, reader int, done *atomic.Bool) {
	pair := Txn{Success: []Op{{Range: &RangeRequest{Key: []byte("a"), End: []byte{0}}}}}
	last, reads := Revision(1), 0
	for ; !done.Load() || reads == 0; reads++ {
		txn := pair
		if reads%2 == reader%2 {
			txn = get("z")
		}

		r, err := s.Read(t.Context(), txn)
		if err != nil {
			t.Errorf("read %d: %v", reads, err)
			return
		}

		got := r.Responses[0].Range
		want := fmt.Sprint(r.Revision - 1) // entry i has revision i+1
		for _, kv := range got.KVs {
			if string(kv.Value) != want || kv.ModRevision != r.Revision {
				t.Errorf("read %d = %s, want only the writes of revision %d", reads, show(&r), r.Revision)
				return
			}
		}

		if r.Revision < last {
			t.Errorf("read %d: revision = %d, want at least %d", reads, r.Revision, last)
			return
		}
		wantKeys := len(txn.Success[0].Range.End) + 1 // 2 for the range, 1 for the single key
		if r.Revision > 1 && int(got.Count) != wantKeys {
			t.Errorf("read %d = %s, want %d keys", reads, show(&r), wantKeys)
			return
		}

		last = r.Revision
	}
}

// TestReadsWhileDiskHangs blocks the disk, so that Apply waits in the middle of a batch, either for the flush of a
// memtable or for the sync of a value file. Reads of single keys and of ranges must still succeed.
func TestReadsWhileDiskHangs(t *testing.T) {
	t.Run("tables", func(t *testing.T) {
		readWhileDiskHangs(t, version.ValueFiles, func(op errorfs.Op) bool {
			return op.Kind == errorfs.OpFileWrite && strings.HasSuffix(op.Path, ".sst")
		})
	})
	t.Run("value files", func(t *testing.T) {
		readWhileDiskHangs(t, version.First, func(op errorfs.Op) bool {
			return op.Kind == errorfs.OpFileSyncData && strings.HasSuffix(op.Path, valuefile.Suffix)
		})
	})
}

func readWhileDiskHangs(t *testing.T, valueFilesFrom version.Version, hangs func(errorfs.Op) bool) {
	release := make(chan struct{})
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if hangs(op) {
			<-release
		}
		return nil
	}))

	options := smallOptions(fs)
	options.valueFilesFrom = valueFilesFrom
	s := mustOpen(t, "s", options)
	var applier sync.WaitGroup

	// Write about 800 KB, far more than the memtables hold.
	applier.Go(func() {
		for i := uint64(1); i <= 200; i++ {
			if _, err := s.Apply(puts(i, i, letter, string(noise(4000))), 0, nil); err != nil {
				t.Error(err)
			}
		}
	})

	// There is no signal for "Apply is blocked". Instead, read until 20 rounds in a row have succeeded while the same
	// commit was unfinished. A read that waits for the disk makes the test hang.
	deadline := time.Now().Add(30 * time.Second)
	for rounds := 0; rounds < 20; { // 20 rounds of reads during the same commit
		before := s.Applied().Index
		for _, txn := range []Txn{get("a"), readAllKeys()} {
			if r, err := s.Read(t.Context(), txn); err != nil || r.Revision > 201 {
				t.Fatalf("read %s (error %v), want a revision up to 201", show(&r), err)
			}
		}

		v := s.View()
		mustClose(t, v)
		rounds++
		if s.Work() <= before || s.Applied().Index != before {
			// Store.Work counts the commits that have started, one per entry here. Start counting again unless a commit
			// is in progress and the applied index has not moved.
			rounds = 0
		}
		if time.Now().After(deadline) {
			t.Fatalf("Apply did not block on the disk within 30 s; %d entries are applied", before)
		}
	}

	close(release)
	applier.Wait()
	if s.Applied().Index != 200 {
		t.Errorf("applied index = %d, want 200", s.Applied().Index)
	}

	mustClose(t, s)
}
