package kv

import (
	"fmt"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/nodetest/errtest"
	"raftsman.dev/node/store/engine/memory"
	"raftsman.dev/node/version"
)

// This file has the helpers that most tests of the package share: for opening stores, building operations and log
// entries, and applying them.

var must = errtest.Must

// smallOptions returns options with which a little data is enough to rotate memtables, overflow the cache, split
// regions, and store values in separate rows.
func smallOptions(fs vfs.FS) Options {
	return Options{
		FS:                       fs,
		MemTableBytes:            64 << 10,
		BlockCacheBytes:          1 << 20,
		CacheSlots:               16,
		RegionKeys:               4,
		ValueSeparationThreshold: 6,
		valueFilesFrom:           version.First,
	}
}

func memoryOptions(d *memory.Disk) Options {
	o := smallOptions(nil)
	o.Engine = d
	return o
}

func mustOpen(t testing.TB, dir string, o Options) *Store {
	t.Helper()
	s, err := Open(dir, o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func mustClose(t testing.TB, c io.Closer) {
	t.Helper()
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
}

func mustApply(t testing.TB, s *Store, entries []Entry) []Result {
	t.Helper()
	results, err := s.Apply(entries, 0, nil)
	if err != nil {
		t.Fatal(err)
	}
	return results
}

// applyCommands applies each command in a batch of its own. All of them must succeed.
func applyCommands(t *testing.T, s *Store, commands ...Command) {
	t.Helper()
	for _, c := range commands {
		index := s.Applied().Index + 1
		c.ID = CommandID{Origin: 1, Incarnation: 1, Seq: index}
		results, err := s.Apply([]Entry{{Index: index, Term: 1, Command: c.AppendTo(nil)}}, 0, nil)
		if err != nil || results[0].Err != nil {
			t.Fatalf("apply %+v: results %+v, error %v", c, results, err)
		}
	}
}

// hashOf returns a hash of the whole state of s, together with its position, for comparing stores.
func hashOf(t *testing.T, s *Store) string {
	t.Helper()
	hash, at, err := s.Hash(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%016x at %d", hash, at)
}

// sendSnapshot replaces the state of to by the state of from, by export and import.
func sendSnapshot(t *testing.T, from, to *Store) {
	t.Helper()
	v := from.View()
	defer v.Close()

	in, err := to.BeginImport()
	if err != nil {
		t.Fatal(err)
	}
	if err := v.Export(in.Add); err != nil {
		t.Fatal(err)
	}
	if at, err := in.Finish(); err != nil || at.Index != v.Applied().Index || at.Term != v.Applied().Term {
		t.Fatalf("Finish = %+v, %v; want the position %+v", at, err, v.Applied())
	}

	if err := to.Switch(in); err != nil {
		t.Fatal(err)
	}
}

// letter returns one of 26 keys, in rotation.
func letter(i uint64) string { return string(rune('a' + i%26)) }

// numbered returns a key that sorts in the order of i.
func numbered(i int) []byte { return fmt.Appendf(nil, "key-%06d", i) }

// noise returns an incompressible value of the given size.
func noise(size int) []byte {
	value := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	return value
}

func putOf(key []byte) Op { return Op{Put: &PutRequest{Key: key, Value: []byte("v")}} }

func deleteOf(key []byte) Op { return Op{Delete: &DeleteRequest{Key: key}} }

func deleteRangeOf(key, end string) Op {
	return Op{Delete: &DeleteRequest{Key: []byte(key), End: []byte(end)}}
}

func get(key string) Txn { return Txn{Success: []Op{{Range: &RangeRequest{Key: []byte(key)}}}} }

// readAllKeys returns a transaction that reads the whole state.
func readAllKeys() Txn {
	return Txn{Success: []Op{{Range: &RangeRequest{Key: []byte{}, End: []byte{0}}}}}
}

func commandOf(ops ...Op) Command { return Command{Txn: Txn{Success: ops}} }

func putCommand(key, value string) Command {
	return Command{Txn: Txn{Success: []Op{{Put: &PutRequest{Key: []byte(key), Value: []byte(value)}}}}}
}

// puts returns the entries first to last, each with one put of value to key(i).
func puts(first, last uint64, key func(i uint64) string, value string) []Entry {
	var entries []Entry
	for i := first; i <= last; i++ {
		c := Command{
			ID:    CommandID{Origin: 1, Incarnation: 1, Seq: i},
			Floor: i,
			Txn:   Txn{Success: []Op{{Put: &PutRequest{Key: []byte(key(i)), Value: []byte(value)}}}},
		}
		entries = append(entries, Entry{Index: i, Term: 1, Command: c.AppendTo(nil)})
	}
	return entries
}

// entryBuilder creates entries with consecutive indexes.
type entryBuilder struct{ index uint64 }

func (w *entryBuilder) entry(ops ...Op) Entry { return w.command(Command{Txn: Txn{Success: ops}}) }

func (w *entryBuilder) command(c Command) Entry {
	w.index++
	c.ID, c.Floor = CommandID{Origin: 1, Incarnation: 1, Seq: w.index}, w.index
	return Entry{Index: w.index, Term: 1, Command: c.AppendTo(nil)}
}

func (w *entryBuilder) put(key, value string) Entry {
	return w.entry(Op{Put: &PutRequest{Key: []byte(key), Value: []byte(value)}})
}

func (w *entryBuilder) compact(revision Revision) Entry {
	return w.command(Command{Compact: &Compaction{Revision: revision}})
}

// keys returns entries that put the keys with the numbers [from, to).
func (w *entryBuilder) keys(from, to int) []Entry {
	var entries []Entry
	for i := from; i < to; i++ {
		entries = append(entries, w.entry(putOf(numbered(i))))
	}
	return entries
}
