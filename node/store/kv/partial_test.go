package kv

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"raftsman.dev/hack/seeds"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine/memory"
	"raftsman.dev/node/store/mvcc"
	"raftsman.dev/node/version"
)

// A deletion that is too large for memory is written to the database in "partial batches" before its commit. Readers
// must not see partial batches, and Open must undo them after a crash.

// inPartialBatches returns options with which every deleted key is written as its own partial batch.
func inPartialBatches(d *memory.Disk) Options {
	o := memoryOptions(d)
	o.PartialBatchBytes = 1
	return o
}

// applyUpTo applies the log up to an index, in batches that are as large as possible.
func applyUpTo(s *Store, log []Entry, last int) error {
	for at := int(s.Applied().Index); at < last; at = int(s.Applied().Index) {
		if _, err := s.Apply(log[at:last], 0, nil); err != nil {
			return err
		}
	}
	return nil
}

// hashesByIndex returns the hash of the state after each entry, on a store that writes no partial batches.
func hashesByIndex(t *testing.T, log []Entry) []string {
	s := mustOpen(t, "s", memoryOptions(memory.New()))
	defer mustClose(t, s)

	hashes := []string{hashOf(t, s)}
	for i := range log {
		mustApply(t, s, log[i:i+1])
		hashes = append(hashes, hashOf(t, s))
	}
	return hashes
}

// TestCrashBetweenPartialBatches applies a random log, and crashes at each commit of the storage engine in turn. The
// partial batches before the crash are durable. The state is compared with a store that writes no partial batches,
// three times:
//  1. Before the restart, readers must see the last complete batch.
//  2. After the restart, they must see the same, even though every attempt to undo the partial batches is interrupted
//     too.
//  3. After the remaining entries are applied again, the state must be as if there had been no crash.
func TestCrashBetweenPartialBatches(t *testing.T) {
	const batch = 25
	for _, seed := range seeds.Of(t, 3) {
		p := &modelTest{t: t, seed: seed, gen: newGenerator(seed), model: newModel()}
		p.extend(12 * batch)
		hashes := hashesByIndex(t, p.log)

		// Work through the log 25 entries at a time. base is the disk with the entries so far. Each attempt starts from
		// a copy of base, and loses power after cut commits. cut grows until an attempt gets through and becomes the
		// new base.
		base := memory.New()
		interruptedUndos := 0
		for last := batch; last <= len(p.log); last += batch {
			for cut := 0; ; cut++ {
				disk := base.Clone()
				s := mustOpen(t, "s", inPartialBatches(disk))
				disk.Set(memory.Rule{Ops: memory.OpCommit, After: cut, Err: errPowerLoss})
				err := applyUpTo(s, p.log, last)
				disk.Set()
				if err == nil {
					_, err = s.GC(p.gen.rng.IntN(100))
					must(t, errors.Join(err, s.Flush(), s.Close()))
					base = disk
					break
				}

				check := func(when string, index uint64) {
					if got := hashOf(t, s); got != hashes[index] {
						t.Fatalf("seed %d, cut %d before entry %d, %s: hash = %s, want %s",
							seed, cut, last, when, got, hashes[index])
					}
					p.compareRows(s)
				}
				applied := s.Applied().Index
				check("before the crash", applied)
				must(t, errors.Join(s.Flush(), s.Close()))

				interruptedUndos += interruptUndo(t, disk)
				s = mustOpen(t, "s", inPartialBatches(disk))
				check("after the crash", applied)
				must(t, applyUpTo(s, p.log, last))
				check("after the replay", uint64(last))
				mustClose(t, s)
			}
		}

		if interruptedUndos < 20 {
			t.Errorf("seed %d: an undo was interrupted %d times, want at least 20", seed, interruptedUndos)
		}
	}
}

// interruptUndo repeatedly starts to undo the partial batches on disk, and loses power after one commit each time. It
// returns the number of interruptions.
func interruptUndo(t *testing.T, disk *memory.Disk) (interruptions int) {
	for ; ; interruptions++ {
		db, err := disk.Open(1, true, func(error) {})
		must(t, err)
		m, err := readMeta(db.NewIter, version.Supported())
		must(t, err)

		disk.Set(memory.Rule{Ops: memory.OpCommit, After: 1, Err: errPowerLoss})
		_, _, err = mvcc.Open(db, m.State, mvcc.Options{RegionKeys: 4, Hash: memory.Hash})
		disk.Set()
		if err == nil { // drop the last commit, so that the caller's Open has to repeat it
			mustClose(t, db)
			return interruptions
		}
		if !errors.Is(err, errPowerLoss) {
			t.Fatal(err)
		}
		must(t, errors.Join(db.Flush(), db.Close()))
	}
}

// A revision puts a key whose earlier event is purged, and deletes it in a later partial batch. If the revision is
// undone, the key's earlier version must come back.
func TestPartialBatchesAfterPurge(t *testing.T) {
	w := &entryBuilder{}
	// The first eight entries put five keys and compact their events away. The last entry is the revision under test.
	log := slices.Concat(w.keys(0, 5), []Entry{w.put("z", "1"), w.put("z", "2"), w.compact(8)})
	rewrite := []Op{
		{Txn: &Txn{Success: []Op{putOf(numbered(3))}}},
		{Txn: &Txn{Success: []Op{deleteRangeOf("key-", "key.")}}},
	}
	log = append(log, w.entry(rewrite...))
	hashes := hashesByIndex(t, log)

	// Fail each commit of the last entry in turn. From the second commit on, partial batches are left behind.
	for cut := 0; ; cut++ {
		disk := memory.New()
		s := mustOpen(t, "s", inPartialBatches(disk))
		for i := range log[:8] {
			mustApply(t, s, log[i:i+1])
		}
		_, err := s.GC(100)
		must(t, err)

		disk.Set(memory.Rule{Ops: memory.OpCommit, After: cut, Times: 1, Err: errPowerLoss})
		failed := applyUpTo(s, log, len(log)) != nil
		if _, err := s.GC(1); failed && cut > 0 && !errors.Is(err, errUnfinished) {
			t.Errorf("cut %d: GC on top of partial batches: error = %v, want errUnfinished", cut, err)
		}
		disk.Set()
		must(t, errors.Join(s.Flush(), s.Close()))

		s = mustOpen(t, "s", inPartialBatches(disk))
		if got, want := hashOf(t, s), hashes[s.Applied().Index]; got != want {
			t.Errorf("cut %d: hash after reopening = %s, want %s", cut, got, want)
		}
		mustClose(t, s)
		if !failed {
			return
		}
	}
}

// A standby commits a large revision in several steps, and Open cannot undo a partial batch of a revision that is
// already stored. Here revision 10 is written in three steps. The standby is then promoted, and a client deletes
// the other keys.
func TestCrashInAnUnfinishedRevision(t *testing.T) {
	w := &entryBuilder{}
	request := func(promote bool) Entry {
		return w.command(Command{Version: version.Standbys, Role: &command.RoleRequest{Promote: promote}})
	}
	step := func(after uint64, actions ...command.Action) Entry {
		replay := &command.Replay{After: after, Mode: command.ApplyNow, Step: command.EncodeStep(actions...)}
		return w.command(Command{Version: version.Standbys, Replay: replay})
	}
	deleteTwo := func(first int, continues bool) command.Action {
		deletions := []command.Version{
			{Key: numbered(first), ModRevision: 10},
			{Key: numbered(first + 1), ModRevision: 10},
		}
		return command.Events{Keys: command.Keys{Versions: deletions}, Continues: continues}
	}
	// This event fills a history block. Open would undo a block that revision 10 shares with the next revision.
	large := command.Version{
		Key:            []byte("z"),
		Value:          noise(1 << 20),
		CreateRevision: 10,
		ModRevision:    10,
		Version:        1,
	}

	log := append(w.keys(0, 8), request(false), step(0, deleteTwo(0, true)))
	begun := len(log)
	log = append(log,
		step(1, deleteTwo(2, true), command.Events{Versions: []command.Version{large}, Continues: true}),
		step(2, deleteTwo(4, false)),
		request(true),
		step(3, command.FinalLeases{IsFirst: true, IsLast: true}, command.Adopt{}, command.Serve{Request: 2}),
		w.entry(deleteRangeOf("key-", "key.")),
	)
	hashes := hashesByIndex(t, log)

	for cut, failed := 0, true; failed; cut++ {
		disk := memory.New()
		s := mustOpen(t, "s", inPartialBatches(disk))
		must(t, applyUpTo(s, log, begun))

		disk.Set(memory.Rule{Ops: memory.OpCommit, After: cut, Err: errPowerLoss})
		failed = applyUpTo(s, log, len(log)) != nil
		disk.Set()
		must(t, errors.Join(s.Flush(), s.Close()))

		s = mustOpen(t, "s", inPartialBatches(disk))
		must(t, applyUpTo(s, log, len(log)))
		if got, want := hashOf(t, s), hashes[len(log)]; got != want || s.Revision() != 11 {
			t.Errorf("cut %d: hash = %s at revision %d, want %s at 11", cut, got, s.Revision(), want)
		}
		mustClose(t, s)
	}
}

// While a set of keys is repeatedly put and then deleted in partial batches, every read sees either all of them or
// none.
func TestReadersSeeNoPartialBatches(t *testing.T) {
	onEachEngine(t, func(t *testing.T, g testEngine) {
		o := g.options("s")
		o.PartialBatchBytes = 2 * mvcc.RemovalBytes(nil)
		partial := 0
		o.MakeRoom = func(int) error {
			partial++
			return nil
		}
		s := mustOpen(t, "s", o)
		defer mustClose(t, s)

		const keys = 20
		var puts []Op
		for i := range keys {
			puts = append(puts, putOf(numbered(i)))
		}
		count := Txn{Success: []Op{{Range: &RangeRequest{Key: []byte("k"), End: []byte("l"), CountOnly: true}}}}

		var done atomic.Bool
		var readers sync.WaitGroup
		defer readers.Wait()
		defer done.Store(true)
		// One reader counts all keys, and the other reads a single key. all is the count while the keys exist.
		for all, read := range map[int64]Txn{keys: count, 1: get(string(numbered(0)))} {
			readers.Go(func() {
				for !done.Load() {
					res, err := s.Read(t.Context(), read)
					want := all * int64(1-res.Revision%2) // even revisions put the keys
					if err != nil || res.Responses[0].Range.Count != want {
						t.Errorf("Read = %s, %v; want %d keys", show(&res), err, want)
						return
					}
				}
			})
		}

		w := &entryBuilder{}
		for range 100 {
			mustApply(t, s, []Entry{w.entry(puts...)})
			mustApply(t, s, []Entry{w.entry(deleteRangeOf("k", "l"))})
		}
		if partial == 0 {
			t.Error("no partial batch was written")
		}
	})
}

// The history cannot hold a deletion and a later put of one key in the same revision. The Loader normally drops the
// deletion, but must fail if a partial batch has already written it.
func TestLoaderRejectsPutAfterWrittenDeletion(t *testing.T) {
	s := mustOpen(t, "s", inPartialBatches(memory.New()))
	defer mustClose(t, s)

	created := func(at Revision) KeyValue {
		return KeyValue{Key: []byte("a"), CreateRevision: at, ModRevision: at, Version: 1}
	}
	l, err := s.Load(Contents{Revision: 2, Versions: versions(created(2))}, Applied{Index: 1, Term: 1})
	must(t, err)
	defer l.Close()

	err = errors.Join(l.Replay(KeyValue{Key: []byte("a"), ModRevision: 3}), l.Replay(created(3)), l.Commit())
	if !errors.Is(err, ErrMalformed) {
		t.Errorf("replay: error = %v, want ErrMalformed", err)
	}
}
