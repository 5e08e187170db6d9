package lsm

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/engine/valuefile"
	"raftsman.dev/node/wait"
)

// readBuffer holds a value that Get has read from a file, until Close.
type readBuffer struct {
	pool  *sync.Pool
	bytes []byte
}

func (b *readBuffer) Close() error {
	b.pool.Put(b)
	return nil
}

// get implements engine.Reader.Get for the rows in r and in the files of set. It does not ask Pebble about a row that a
// file has, so it can return a deleted value until the collector has dropped it.
func (v *values) get(r pebble.Reader, set *fileSet, key []byte) ([]byte, io.Closer, error) {
	reader, found, err := v.openFile(func() *file { return set.covering(key) })
	if err != nil {
		return nil, nil, err
	}

	if found {
		buf := v.buffers.Get().(*readBuffer)
		value, err := reader.Get(key, &buf.bytes)
		reader.Close()
		if value != nil {
			return value, buf, nil
		}

		v.buffers.Put(buf)
		if err != nil {
			return nil, nil, v.report(err)
		}
	}
	return get(r, key)
}

// isMarker reports whether a row in Pebble marks the deletion of a value row.
func isMarker(key, value []byte) bool {
	return len(value) == 0 && len(key) > 0 && key[0] == engine.ValueKind
}

// openFile opens the file that choose returns, if there is one. It chooses again if the collector removes that file
// meanwhile, because the rows are then in another file.
func (v *values) openFile(choose func() *file) (r valuefile.Reader, found bool, err error) {
	for previous := (*file)(nil); ; {
		f := choose()
		if f == nil {
			return r, false, nil
		}

		r, err = v.cache.Open(f.File)
		if errors.Is(err, valuefile.ErrRemoved) && f != previous {
			previous = f
			continue
		}

		if err == nil && f.LacksIndex() {
			wait.Wake(v.collector.wake)
		}
		return r, err == nil, v.report(err)
	}
}

// needsFiles reports whether an iterator with the upper bound hi can reach value rows.
func needsFiles(hi []byte) bool { return hi == nil || bytes.Compare(hi, []byte{engine.ValueKind}) > 0 }

// belowFileRows limits the upper bound hi to the rows that readers may see.
func belowFileRows(hi []byte) []byte {
	if hi == nil || bytes.Compare(hi, []byte{fileKind}) > 0 {
		return []byte{fileKind}
	}
	return hi
}

// successor returns the smallest key after key.
func successor(key []byte) []byte { return append(slices.Clip(key), 0) }

// recordCursor iterates over the records of a file set, including the deleted ones. It keeps only one file open, so
// that the collector can free the others.
type recordCursor struct {
	values *values
	set    *fileSet
	end    []byte // the highest key that the cursor's snapshot has
	hi     []byte

	reader valuefile.Reader
	isOpen bool
	at     int // the number of row in reader

	valid bool
	row   valuefile.Row
	buf   []byte
	err   error
}

// seek moves to the first record at or after key.
func (c *recordCursor) seek(key []byte) {
	// The index finds only the revision. A seek to each of the keys of one revision would thus take quadratic time.
	isAhead := c.valid && bytes.Compare(c.row.Key(), key) <= 0 && bytes.Compare(key, c.reader.LastKey()) <= 0
	if isAhead {
		c.moveTo(max(c.at, c.reader.Search(key)))
	} else {
		c.openFrom(key)
	}

	for c.valid && bytes.Compare(c.row.Key(), key) < 0 {
		c.next()
	}
}

// openFrom opens the file with the first record at or after key, and moves to the start of key's revision.
func (c *recordCursor) openFrom(key []byte) {
	c.close()
	if !c.includes(key) {
		return
	}

	c.reader, c.isOpen, c.err = c.values.openFile(func() *file {
		if f := c.set.from(key); f != nil && c.includes(f.Extent().First) {
			return f
		}
		return nil
	})
	if !c.isOpen {
		return
	}

	if len(key) == 0 || key[0] < engine.ValueKind {
		c.moveTo(0)
	} else {
		c.moveTo(c.reader.Search(key))
	}
}

// includes reports whether key is before the end of the iteration.
func (c *recordCursor) includes(key []byte) bool {
	return bytes.Compare(key, c.end) <= 0 && bytes.Compare(key, c.hi) < 0
}

func (c *recordCursor) next() {
	if c.at+1 < c.reader.Len() {
		c.moveTo(c.at + 1)
		return
	}
	// The collector may have merged this file with the next, so the following record can be in the middle of a file.
	c.seek(successor(c.reader.LastKey()))
}

// moveTo moves to record i of the open file.
func (c *recordCursor) moveTo(i int) {
	if c.valid && i == c.at {
		return
	}

	var err error
	c.at = i
	c.row, err = c.reader.Row(i, &c.buf)
	c.err = c.values.report(err)
	c.valid = err == nil && c.includes(c.row.Key())
}

func (c *recordCursor) close() {
	if c.isOpen {
		c.reader.Close()
	}
	c.isOpen = false
	c.valid = false
}

// mergedIter iterates over the rows in Pebble and in the value files. A row in Pebble takes the place of a record with
// the same key, and a marker hides both.
type mergedIter struct {
	rows    iterator
	records recordCursor
	lo      []byte
	release func() error // ends the use of the snapshot

	inFile bool // the current row is a record
	value  []byte
	err    error
}

func (m *mergedIter) First() bool { return m.Seek(m.lo) }

func (m *mergedIter) Seek(key []byte) bool {
	m.rows.SeekGE(key)
	m.records.seek(key)
	return m.settle()
}

func (m *mergedIter) Next() bool {
	if m.inFile {
		m.records.next()
	} else {
		m.rows.Next()
	}
	return m.settle()
}

func (m *mergedIter) NextPrefix() bool {
	if m.inFile {
		return m.Next()
	}
	m.rows.NextPrefix()
	return m.settle()
}

// settle moves to the next row that is not deleted, and reports whether there is one.
func (m *mergedIter) settle() bool {
	for {
		m.err = cmp.Or(m.rows.Error(), m.records.err)
		if m.err != nil || (!m.rows.Valid() && !m.records.valid) {
			return false
		}

		order := m.order()
		m.inFile = order < 0
		switch {
		case m.inFile:
			m.value, m.err = m.records.row.Value()
			return m.records.values.report(m.err) == nil
		case order == 0:
			m.records.next()
		case isMarker(m.rows.Key(), m.rows.Value()):
			m.rows.Next()
		default:
			m.value = m.rows.Value()
			return true
		}
	}
}

// order compares the current record with the current row in Pebble. The end sorts last.
func (m *mergedIter) order() int {
	switch {
	case !m.records.valid:
		return 1
	case !m.rows.Valid():
		return -1
	}
	return bytes.Compare(m.records.row.Key(), m.rows.Key())
}

func (m *mergedIter) SetBounds(lo, hi []byte) {
	m.lo = bytes.Clone(lo)
	m.records.hi = bytes.Clone(belowFileRows(hi))
	m.records.close()
	m.rows.SetBounds(m.lo, m.records.hi)
}

func (m *mergedIter) Key() []byte {
	if m.inFile {
		return m.records.row.Key()
	}
	return m.rows.Key()
}

func (m *mergedIter) Value() []byte { return m.value }

func (m *mergedIter) Error() error { return m.err }

func (m *mergedIter) Close() error {
	m.records.close()
	return errors.Join(m.rows.Close(), m.release())
}
