package memory

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"

	"raftsman.dev/node/store/engine"
)

// db implements engine.DB for an open generation (one database) on the simulated disk.
//
// A generation is a series of immutable states, each a sorted list of all rows: the durable state, followed by one
// unflushed state for each later batch. Reads use the newest state, a flush makes it durable, and a simulated power
// loss falls back to an earlier one.
//
// Operations that change the disk go through Disk.doLocked, which applies the faults that a test has injected.
type db struct {
	d            *Disk
	g            *generation
	onCorruption func(error)
}

// state is an immutable view of a generation's rows. It implements engine.Snapshot.
type state struct {
	db   *db
	rows rows
}

// newest returns the newest state.
func (d *db) newest() state {
	d.d.mu.Lock()
	defer d.d.mu.Unlock()
	return state{d, d.g.newest()}
}

// durable returns the state that would survive a power loss now.
func (d *db) durable() state {
	d.d.mu.Lock()
	defer d.d.mu.Unlock()
	return state{d, d.g.durable}
}

func (d *db) Get(key []byte) ([]byte, io.Closer, error) { return d.newest().Get(key) }

func (d *db) NewIter(lo, hi []byte) (engine.Iterator, error) { return d.newest().NewIter(lo, hi) }

func (d *db) NewSnapshot() engine.Snapshot { return d.newest() }

func (d *db) NewDurableIter(lo, hi []byte) (engine.Iterator, error) {
	return d.durable().NewIter(lo, hi)
}

func (d *db) NewFinder() (engine.Finder, error) { return d.newest().NewFinder() }

func (d *db) NewBatch(int) engine.Batch { return &batch{db: d} }

func (d *db) NewLoader() engine.Loader { return loader{&batch{db: d}} }

func (d *db) Flush() error {
	d.d.mu.Lock()
	defer d.d.mu.Unlock()
	return d.d.doLocked(OpFlush, fmt.Sprintf("flush generation %d", d.g.number),
		func() { d.g.flush(len(d.g.unflushed)) })
}

func (d *db) Size() int64 {
	size := int64(0)
	for _, r := range d.durable().rows {
		size += int64(len(r.key) + len(r.value))
	}
	return size
}

// IndexBytes returns 0: there are no files.
func (d *db) IndexBytes() int64 { return 0 }

// Unflushed returns 0: a flush takes no space on the simulated volume.
func (d *db) Unflushed() int64 { return 0 }

func (d *db) LiveBytes() int64 { return d.Size() }

// Unmerged returns 0: there are no compactions.
func (d *db) Unmerged() int64 { return 0 }

// Reclaim flushes, which drops the deleted rows.
func (d *db) Reclaim(context.Context) error { return d.Flush() }

// Warm does nothing: there is no disk.
func (d *db) Warm(context.Context, int64) {}

// CheckFile reads all rows, as if they were one file.
func (d *db) CheckFile(_ uint64, pace func(bytes int) error) (uint64, error) {
	it, err := d.NewIter(nil, nil)
	if err != nil {
		return 0, err
	}
	defer it.Close()

	for ok := it.First(); ok; ok = it.Next() {
		if err := pace(len(it.Key()) + len(it.Value())); err != nil {
			return 0, err
		}
	}
	return 0, it.Error()
}

// Close discards all unflushed writes, so that the next user of the generation cannot depend on them.
func (d *db) Close() error {
	d.d.mu.Lock()
	defer d.d.mu.Unlock()
	if !d.g.open {
		return errClosed
	}
	d.g.open, d.g.unflushed = false, nil
	return nil
}

// noopCloser is a closer without effect.
type noopCloser struct{}

func (noopCloser) Close() error { return nil }

// injectedError returns the injected error of a read, or nil.
func (s state) injectedError() error {
	s.db.d.mu.Lock()
	defer s.db.d.mu.Unlock()
	return s.db.d.injectedErrorLocked(OpRead, fmt.Sprintf("read generation %d", s.db.g.number))
}

// check returns an error if the row is damaged.
func (s state) check(r *row) error {
	bad := s.db.d.corruptRows.Load()
	if bad == nil || !(*bad)[r] {
		return nil
	}
	err := fmt.Errorf("generation %d: row %x is damaged: %w", s.db.g.number, r.key, engine.ErrCorrupt)
	s.db.onCorruption(err)
	return err
}

func (s state) Get(key []byte) ([]byte, io.Closer, error) {
	if err := s.injectedError(); err != nil {
		return nil, nil, err
	}
	r := s.rows.get(key)
	if r == nil {
		return nil, nil, nil
	}
	if err := s.check(r); err != nil {
		return nil, nil, err
	}
	return r.value, noopCloser{}, nil
}

func (s state) NewIter(lo, hi []byte) (engine.Iterator, error) {
	if err := s.injectedError(); err != nil {
		return nil, err
	}
	from, _ := s.rows.find(lo)
	to := len(s.rows)
	if hi != nil {
		to, _ = s.rows.find(hi)
	}
	return &iterator{state: s, from: from, to: max(from, to)}, nil
}

func (s state) Close() error { return nil }

func (s state) NewFinder() (engine.Finder, error) { return finder{s}, nil }

type finder struct{ state }

func (f finder) Find(key []byte) (found, value []byte, err error) {
	if err := f.injectedError(); err != nil {
		return nil, nil, err
	}

	i, _ := f.rows.find(key)
	if i == len(f.rows) || !samePrefix(f.rows[i].key, key) {
		return nil, nil, nil
	}
	if err := f.check(f.rows[i]); err != nil {
		return nil, nil, err
	}
	return f.rows[i].key, f.rows[i].value, nil
}

func samePrefix(a, b []byte) bool { return bytes.Equal(a[:engine.Split(a)], b[:engine.Split(b)]) }

// iterator iterates over the rows between two positions. It stops at the first damaged row.
type iterator struct {
	state
	from, to, next int
	row            *row
	err            error
}

func (i *iterator) First() bool {
	i.next = i.from
	return i.Next()
}

func (i *iterator) Seek(key []byte) bool {
	i.next, _ = i.rows.find(key)
	return i.Next()
}

func (i *iterator) SetBounds(lo, hi []byte) {
	i.from, _ = i.rows.find(lo)
	i.to, _ = i.rows.find(hi)
}

func (i *iterator) Next() bool {
	if i.err != nil || i.next >= i.to {
		return false
	}
	i.row = i.rows[i.next]
	i.next++
	i.err = i.check(i.row)
	return i.err == nil
}

func (i *iterator) NextPrefix() bool {
	for i.next < i.to && samePrefix(i.rows[i.next].key, i.row.key) {
		i.next++
	}
	return i.Next()
}

func (i *iterator) Key() []byte   { return i.row.key }
func (i *iterator) Value() []byte { return i.row.value }
func (i *iterator) Error() error  { return i.err }

// batch is a list of rows to write; a nil value deletes the row.
type batch struct {
	db   *db
	rows []*row
}

// Set copies the key and the value into a single allocation. The copied value is never nil, even if it is empty.
func (b *batch) Set(key, value []byte) error {
	own := make([]byte, len(key)+len(value))
	copy(own, key)
	copy(own[len(key):], value)
	b.rows = append(b.rows, &row{own[:len(key):len(key)], own[len(key):]})
	return nil
}

func (b *batch) Append(key, value []byte) error { return b.Set(key, value) }

func (b *batch) Delete(key []byte) error {
	b.rows = append(b.rows, &row{key: slices.Clone(key)})
	return nil
}

func (b *batch) DeleteSized(key []byte, _ int) error { return b.Delete(key) }

func (b *batch) DeleteKind(kind byte) error {
	b.rows = slices.DeleteFunc(b.rows, func(r *row) bool { return r.key[0] == kind })
	return engine.EachRowOfKind(b.db, "the rows to delete", kind, func(key, _ []byte) error { return b.Delete(key) })
}

func (b *batch) Commit() error {
	d, g := b.db.d, b.db.g
	d.mu.Lock()
	defer d.mu.Unlock()
	if !g.open {
		return errClosed
	}
	return d.doLocked(OpCommit, fmt.Sprintf("commit to generation %d", g.number), func() {
		g.add(g.newest().apply(b.rows))
	})
}

func (b *batch) Close() error { return nil }

// loader is a batch that is flushed by its commit.
type loader struct{ *batch }

func (l loader) Finish() error {
	if err := l.Commit(); err != nil {
		return err
	}
	return l.db.Flush()
}

// add records the state after a batch. To bound memory, it drops every second state once there are more than maxStates.
// A power loss then merely has fewer states to fall back to.
func (g *generation) add(s rows) {
	g.unflushed = append(g.unflushed, s)
	if len(g.unflushed) <= maxStates {
		return
	}

	kept := g.unflushed[:0]
	for i, s := range g.unflushed {
		if i%2 == 0 { // maxStates is even, so this keeps the newest state
			kept = append(kept, s)
		}
	}

	clear(g.unflushed[len(kept):])
	g.unflushed = kept
}
