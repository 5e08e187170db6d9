package kv

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/store/mvcc"
)

// The state hash is a running checksum of all writes and command outcomes. Members compare it at the same index to
// detect divergence.

// stateHashEntries returns n entries from index 1 on. Entry i puts the key "k<i%97>", except that every fifth entry
// deletes a key, and every seventh has no command.
func stateHashEntries(n int) []Entry {
	var entries []Entry
	for i := uint64(1); i <= uint64(n); i++ {
		e := Entry{Index: i, Term: 1}
		op := Op{Put: &PutRequest{Key: fmt.Appendf(nil, "k%d", i%97), Value: fmt.Append(nil, i)}}
		if i%5 == 0 {
			op = Op{Delete: &DeleteRequest{Key: fmt.Appendf(nil, "k%d", i%89)}}
		}
		if i%7 != 0 {
			c := Command{ID: CommandID{Origin: 1, Incarnation: 1, Seq: i}, Floor: i, Txn: Txn{Success: []Op{op}}}
			e.Command = c.AppendTo(nil)
		}
		entries = append(entries, e)
	}
	return entries
}

// applyInBatches applies entries in batches of random size and returns the new state hashes.
func applyInBatches(t *testing.T, s *Store, entries []Entry, rng *rand.Rand) []StateHash {
	t.Helper()
	var passed []StateHash
	for len(entries) > 0 {
		n := min(len(entries), 1+rng.IntN(1500))
		if _, err := s.Apply(entries[:n], 0, nil); err != nil {
			t.Fatal(err)
		}
		entries = entries[n:]
		passed = append(passed, s.TakeStateHashes()...)
	}
	return passed
}

// The state hash after each entry does not depend on batch boundaries or restarts.
func TestStateHashes(t *testing.T) {
	entries := stateHashEntries(4000)
	one := mustOpen(t, "one", smallOptions(vfs.NewMem()))
	want := applyInBatches(t, one, entries, rand.New(rand.NewPCG(1, 1)))
	if len(want) != len(entries) {
		t.Fatalf("got %d hashes, want %d", len(want), len(entries))
	}
	if want[9].Index != 10 {
		t.Fatalf("index of the tenth hash = %d, want 10", want[9].Index)
	}
	if want[0].Sum == want[1].Sum {
		t.Fatalf("the hash %08x did not change with a put", want[0].Sum)
	}

	must(t, one.Close())
	// Repeat with other batch sizes and a restart at a random entry. A reopened store reports its current hash again.
	for seed := range uint64(4) {
		rng := rand.New(rand.NewPCG(seed, 2))
		fs := vfs.NewMem()
		s := mustOpen(t, "s", smallOptions(fs))
		at := 1 + rng.IntN(len(entries))
		got := applyInBatches(t, s, entries[:at], rng)
		must(t, s.Flush())
		must(t, s.Close())
		s = mustOpen(t, "s", smallOptions(fs))
		if again := s.TakeStateHashes(); !slices.Equal(again, want[at-1:at]) {
			t.Errorf("seed %d: hashes after reopening = %v, want %v", seed, again, want[at-1:at])
		}

		got = append(got, applyInBatches(t, s, entries[at:], rng)...)
		if !slices.Equal(got, want) {
			t.Errorf("seed %d: hashes = %v, want %v", seed, got, want)
		}

		must(t, s.Close())
	}
}

// A store that has installed another store's snapshot reports the same state hashes from then on.
func TestStateHashesAfterSnapshot(t *testing.T) {
	entries := stateHashEntries(3000)
	rng := rand.New(rand.NewPCG(1, 3))
	// The receiver is at index 10, so the snapshot is either at the same index or far ahead.
	for _, at := range []int{10, 2000} {
		one, two := mustOpen(t, "one", smallOptions(vfs.NewMem())), mustOpen(t, "two", smallOptions(vfs.NewMem()))
		passed := applyInBatches(t, one, entries[:at], rng)
		applyInBatches(t, two, entries[:10], rng)
		image, err := two.BeginImport()
		must(t, err)
		v := one.View()
		must(t, v.Export(image.Add))
		must(t, v.Close())
		_, err = image.Finish()
		must(t, err)
		must(t, two.Switch(image))
		got := two.TakeStateHashes()
		if !slices.Equal(got, passed[at-1:]) {
			t.Errorf("hashes after a snapshot at %d = %v, want %v", at, got, passed[at-1:])
		}

		want, more := applyInBatches(t, one, entries[at:], rng), applyInBatches(t, two, entries[at:], rng)
		if !slices.Equal(more, want) || len(want) == 0 {
			t.Errorf("hashes of the later entries = %v, want %v, and at least one", more, want)
		}

		must(t, one.Close())
		must(t, two.Close())
	}
}

// TestStateHashesDetectDivergence deletes a key directly in the database of one store. The hashes must differ from the
// next command that depends on the key onwards.
func TestStateHashesDetectDivergence(t *testing.T) {
	entries := stateHashEntries(3000)
	rng := rand.New(rand.NewPCG(1, 4))
	intact := mustOpen(t, "intact", smallOptions(vfs.NewMem()))
	diverged := mustOpen(t, "diverged", smallOptions(vfs.NewMem()))
	// Entry 1028 puts k58, and entry 1029 has no command, so k58 has the store's newest revision. An empty version row
	// turns that put into a deletion. The key is used again within the next 500 entries.
	at := 1029
	applyInBatches(t, intact, entries[:at], rng)
	applyInBatches(t, diverged, entries[:at], rng)
	rows := diverged.gen.db.NewBatch(100)
	deletion := mvcc.VersionRow(nil, []byte("k58"), diverged.Revision())
	must(t, errors.Join(rows.Set(deletion, nil), rows.Commit(), rows.Close()))
	// Reload the state, so that no cache hides the change.
	must(t, diverged.adopt(diverged.gen))
	want, got := applyInBatches(t, intact, entries[at:], rng), applyInBatches(t, diverged, entries[at:], rng)
	if got[0] != want[0] {
		t.Errorf("hash before the key is used = %v, want %v", got[0], want[0])
	}
	if got[500] == want[500] {
		t.Errorf("both stores have the hash %v after the key was used, want different hashes", got[500])
	}
	if last := got[len(got)-1]; last == want[len(want)-1] {
		t.Errorf("both stores have the final hash %v, want different hashes", last)
	}

	must(t, intact.Close())
	must(t, diverged.Close())
}

// A smaller Options.ExportChunkBytes results in more chunks.
func TestExportChunkSize(t *testing.T) {
	opts := smallOptions(vfs.NewMem())
	opts.ExportChunkBytes = 64
	for want, opts := range map[bool]Options{false: smallOptions(vfs.NewMem()), true: opts} {
		s := mustOpen(t, "s", opts)
		applyInBatches(t, s, stateHashEntries(200), rand.New(rand.NewPCG(1, 8)))
		chunks, v := 0, s.View()
		must(t, v.Export(func([]byte) error { chunks++; return nil }))
		if (chunks > 10) != want {
			t.Errorf("ExportChunkBytes = %d: got %d chunks, want more than 10: %v", opts.ExportChunkBytes, chunks, want)
		}
		must(t, errors.Join(v.Close(), s.Close()))
	}
}

// hasWritten reports whether the command with the result r has changed the state, judging by the state hashes before
// and after it. A command that writes nothing adds only its outcome to the hash.
func hasWritten(before, after uint32, r Result) bool {
	m := meta{Applied: Applied{StateHash: before}}
	m.hashOutcome(new([]byte), &r)
	return m.StateHash != after
}
