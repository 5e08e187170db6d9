package kv

import (
	"errors"
	"io"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/engine/memory"
)

// A read for which Budget.Reserve denies the memory does not allocate memory for the value, whatever the kind of read.
func TestRejectedReadsDoNotAllocate(t *testing.T) {
	const size, reads = 1 << 20, 50
	full := errors.New("full")
	o := smallOptions(nil)
	o.Engine = memory.New()
	s := mustOpen(t, "s", o)
	defer mustClose(t, s)

	mustApply(t, s, puts(1, 1, func(uint64) string { return "key" }, strings.Repeat("v", size)))
	mustApply(t, s, puts(2, 2, func(uint64) string { return "key" }, strings.Repeat("w", size)))
	for name, r := range map[string]*RangeRequest{
		"get":               {Key: []byte("key")},
		"range":             {Key: []byte("k"), End: []byte("l")},
		"get of the past":   {Key: []byte("key"), Revision: 2},
		"range of the past": {Key: []byte("k"), End: []byte("l"), Revision: 2},
	} {
		for _, ops := range [][]Op{{{Range: r}}, {{Range: r}, {Range: r}}} {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			for range reads {
				charged := 0
				_, err := s.ReadWithin(t.Context(), Txn{Success: ops},
					Budget{Reserve: func(bytes int) error { charged += bytes; return full }})
				if !errors.Is(err, full) {
					t.Fatalf("%s: error = %v, want %v", name, err, full)
				}
				if charged < size {
					t.Fatalf("%s: asked to reserve %d bytes, want at least %d", name, charged, size)
				}
			}

			runtime.ReadMemStats(&after)
			if each := (after.TotalAlloc - before.TotalAlloc) / reads; each > size/4 {
				t.Errorf("%s, %d ranges: a rejected read allocates %d bytes, want at most %d",
					name, len(ops), each, size/4)
			}
		}
	}
}

// A read returns the error of Budget.Reserve even if the key is overwritten while the read runs.
func TestReadRejectedDuringWrites(t *testing.T) {
	full := errors.New("full")
	o := smallOptions(nil)
	o.Engine = memory.New()
	s := mustOpen(t, "s", o)
	defer mustClose(t, s)

	key := func(uint64) string { return "key" }
	index := uint64(1)
	mustApply(t, s, puts(index, index, key, "v"))

	_, err := s.ReadWithin(t.Context(), Txn{Success: []Op{{Range: &RangeRequest{Key: []byte("key")}}}},
		Budget{Reserve: func(int) error {
			index++
			mustApply(t, s, puts(index, index, key, "v"))
			return full
		}})
	if !errors.Is(err, full) {
		t.Errorf("the read returned %v, want %v", err, full)
	}
}

// While Stream calls a function that may block on the client, it holds no rows or iterators. It reserves memory before
// each larger chunk. The chunk size is 100 bytes, so every range includes a value of 1000 bytes that needs a larger
// reservation.
func TestWaitingStreamHoldsNoIterators(t *testing.T) {
	o, open := smallOptions(nil), &atomic.Int64{}
	o.Engine = openCounter{memory.New(), open}
	s := mustOpen(t, "s", o)
	defer mustClose(t, s)

	// puts writes one key for each index: 20 small values under "b" to "u", and then the large values "v" and "w".
	mustApply(t, s, puts(1, 20, letter, "small"))
	mustApply(t, s, puts(21, 22, letter, strings.Repeat("v", 1000)))
	for _, r := range []*RangeRequest{
		{Key: []byte("a"), End: []byte("z")},
		{Key: []byte("a"), End: []byte("z"), Limit: 21},
		{Key: []byte("a"), End: []byte("z"), Revision: 22},
		{Key: []byte("v")},
	} {
		v := s.View()
		room := 0
		largest := 0
		keys := 0

		wantNothingOpen := func() {
			if n := open.Load(); n > 0 {
				t.Errorf("%+v: %d rows or iterators are open during a callback, want 0", r, n)
			}
		}

		must(t, v.Stream(t.Context(), r, 100, Budget{Reserve: func(bytes int) error {
			wantNothingOpen()
			room = bytes
			return nil
		}}, func(c Chunk) error {
			wantNothingOpen()
			size := 0
			for _, kv := range c.KVs {
				size += answerBytes(&kv)
			}
			if size > room {
				t.Errorf("%+v: chunk size = %d, want at most the reserved %d", r, size, room)
			}
			largest, keys = max(largest, size), keys+len(c.KVs)
			return nil
		}))

		mustClose(t, v)
		if keys == 0 || largest < 1000 {
			t.Errorf("%+v: got %d keys and a largest chunk of %d bytes, want a value of 1000 bytes", r, keys, largest)
		}
		if room > largest {
			t.Errorf("%+v: reserved %d bytes, want at most the largest chunk's %d", r, room, largest)
		}
	}
}

// openCounter counts the open iterators and rows of snapshots.
type openCounter struct {
	engine.Engine
	open *atomic.Int64
}

func (c openCounter) Open(number uint64, exists bool, damaged func(error)) (engine.DB, error) {
	db, err := c.Engine.Open(number, exists, damaged)
	return openCounterDB{db, c.open}, err
}

type openCounterDB struct {
	engine.DB
	open *atomic.Int64
}

func (d openCounterDB) NewSnapshot() engine.Snapshot {
	return openCounterSnapshot{d.DB.NewSnapshot(), d.open}
}

type openCounterSnapshot struct {
	engine.Snapshot
	open *atomic.Int64
}

func (s openCounterSnapshot) Get(key []byte) ([]byte, io.Closer, error) {
	value, closer, err := s.Snapshot.Get(key)
	if closer != nil {
		s.open.Add(1)
		closer = openRow{closer, s.open}
	}
	return value, closer, err
}

func (s openCounterSnapshot) NewIter(lo, hi []byte) (engine.Iterator, error) {
	it, err := s.Snapshot.NewIter(lo, hi)
	if err != nil {
		return nil, err
	}
	s.open.Add(1)
	return openIterator{it, s.open}, nil
}

type openRow struct {
	io.Closer
	open *atomic.Int64
}

func (c openRow) Close() error {
	c.open.Add(-1)
	return c.Closer.Close()
}

type openIterator struct {
	engine.Iterator
	open *atomic.Int64
}

func (i openIterator) Close() error {
	i.open.Add(-1)
	return i.Iterator.Close()
}
