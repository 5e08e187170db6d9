package kv

import (
	"testing"

	"raftsman.dev/node/kv/memory"
)

// TestBlocksHaveLittleSpareCapacity: the receiver of the blocks bounds its memory by their length.
func TestBlocksHaveLittleSpareCapacity(t *testing.T) {
	length, capacity := 0, 0
	s := mustOpen(t, "s", Options{Engine: memory.New(), OnChange: func(c Changes) {
		for _, b := range c.Blocks {
			length, capacity = length+len(b), capacity+cap(b)
		}
	}})
	defer mustClose(t, s)
	w := &entryBuilder{}
	separated := Op{Put: &PutRequest{Key: []byte("large"), Value: make([]byte, 600)}} // begins a second block
	for i := range 100 {
		mustApply(t, s, []Entry{w.entry(putOf(numbered(i)), separated)})
	}
	if capacity > 2*length {
		t.Fatalf("blocks of %d bytes occupy %d bytes", length, capacity)
	}
}

// BenchmarkShortLeases applies a backlog in one batch, in which each lease is granted, gets a key and is revoked.
func BenchmarkShortLeases(b *testing.B) {
	w := &entryBuilder{}
	var entries []Entry
	for id := int64(1); id <= 30_000; id++ {
		entries = append(entries,
			w.command(Command{Grant: &Lease{ID: id, TTL: 5}}),
			w.entry(Op{Put: &PutRequest{Key: numbered(int(id)), Lease: id}}),
			w.command(Command{Revoke: &Revocation{Leases: []int64{id}}}))
	}
	for b.Loop() {
		s := mustOpen(b, b.TempDir(), Options{})
		mustApply(b, s, entries)
		mustClose(b, s)
	}
}
