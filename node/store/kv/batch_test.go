package kv

import (
	"slices"
	"testing"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/engine/memory"
)

// The event blocks in Changes have little spare capacity, because the watch hub accounts only for their length.
func TestBlocksHaveLittleSpareCapacity(t *testing.T) {
	length, capacity := 0, 0
	s := mustOpen(t, "s", Options{
		Engine: memory.New(),
		OnChange: func(c Changes) {
			for _, b := range c.Blocks {
				length, capacity = length+len(b), capacity+cap(b)
			}
		},
	})
	defer mustClose(t, s)

	w := &entryBuilder{}
	separated := Op{Put: &PutRequest{Key: []byte("large"), Value: make([]byte, 600)}} // starts a second block
	for i := range 100 {
		mustApply(t, s, []Entry{w.entry(putOf(numbered(i)), separated)})
	}

	if capacity > 2*length {
		t.Fatalf("blocks with a length of %d have a capacity of %d, want at most %d", length, capacity, 2*length)
	}
}

// If Options.NeedsBlocks returns false, Changes.Blocks is empty, and the store still has all events.
func TestUnneededBlocks(t *testing.T) {
	var needed bool
	var published int
	s := mustOpen(t, "s", Options{
		Engine:      memory.New(),
		NeedsBlocks: func() bool { return needed },
		OnChange:    func(c Changes) { published = len(c.Blocks) },
	})
	defer mustClose(t, s)

	w := &entryBuilder{}
	var want []string
	for _, needed = range []bool{true, false, false, true} {
		values := []string{"small", string(noise(600)), "small again"}
		mustApply(t, s, []Entry{w.put("a", values[0]), w.put("b", values[1]), w.put("c", values[2])})
		want = append(want, values...)
		if (published > 0) != needed {
			t.Errorf("got %d blocks, want blocks: %v", published, needed)
		}
	}

	v := s.View()
	defer mustClose(t, v)
	must(t, v.CheckInvariants())

	var got []string
	must(t, v.StoredEvents(1, func(e Event) bool {
		got = append(got, string(e.KV.Value))
		return true
	}))
	if !slices.Equal(got, want) {
		t.Errorf("stored values = %q, want %q", got, want)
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

// rowRecorder records the keys of the rows that are set, by kind.
type rowRecorder struct {
	engine.Batch
	keys map[byte][]string
}

func (r rowRecorder) Set(key, _ []byte) error {
	r.keys[key[0]] = append(r.keys[key[0]], string(key))
	return nil
}

// Lease and deduplication rows are written in key order, so that Go's random map order does not affect the database.
func TestBatchWritesRowsInOrder(t *testing.T) {
	s := mustOpen(t, "s", Options{Engine: memory.New()})
	defer mustClose(t, s)

	b := &s.batch
	b.begin()
	defer b.end()

	// admit changes the deduplication window of the command's origin, so there are 50 rows of each kind.
	for i := range 50 {
		b.admit(&Command{ID: CommandID{Origin: uint64(i + 1), Incarnation: 1, Seq: 1}})
		must(t, b.grant(&Lease{ID: int64(i + 1), TTL: 5}, auth.Caller{}, Limits{}))
	}

	rows := rowRecorder{keys: map[byte][]string{}}
	b.fill(&engine.Writer{Batch: rows})
	for _, kind := range []byte{prefixLease, prefixWindow} {
		if keys := rows.keys[kind]; len(keys) != 50 || !slices.IsSorted(keys) {
			t.Errorf("rows of kind %c are %q, want 50 in order", kind, keys)
		}
	}
}
