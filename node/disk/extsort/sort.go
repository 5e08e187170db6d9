package extsort

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"raftsman.dev/node/logging"
)

// Resources specifies the memory and disk space that a sort may use.
type Resources struct {
	// MemoryBytes limits the memory use, apart from a few records and blocks.
	MemoryBytes int
	// Scratch stores the records that do not fit in memory. If it is nil, the source is scanned repeatedly instead.
	Scratch *Scratch
}

// Visitor receives a record. It must not retain or modify its arguments.
type Visitor func(key, value []byte) error

// errScratch is wrapped by all scratch file failures. After such a failure, the sort continues with smaller key ranges.
var errScratch = errors.New("scratch file")

func scratchError(cause error) error { return fmt.Errorf("%w: %w", errScratch, cause) }

// Sort calls visit for each record of a source, in key order. Keys must be distinct and not empty.
//
// scan must pass all records to add. It may be called repeatedly, and must pass the same records each time. visit is
// never called during a scan. pace is called regularly during the phases that call neither scan nor visit, and can
// abort the sort by returning an error.
//
// Errors come from scan, pace or visit, or report a duplicate key. A disk failure only slows the sort down.
func Sort(r Resources, scan func(add func(key, value []byte)) error, pace func() error, visit Visitor) error {
	s := sorter{Resources: r, scan: scan, pace: pace, visit: visit}
	return s.sortUpTo(nil)
}

// sorter holds the state of an external merge sort. It collects records in a memory buffer, writes each full buffer to
// a scratch file as a sorted "run", and finally merges the runs.
//
// The sort first tries to handle all keys with one scan. If the scratch file fails, or there is none, it divides the
// key range into smaller "windows", and sorts each window with another scan. A sample of the keys, taken during the
// failed scan, determines the window boundaries.
type sorter struct {
	Resources
	scan  func(add func(key, value []byte)) error
	pace  func() error
	visit Visitor

	last   []byte // the last key that was visited
	buffer buffer
	warned bool
}

// sortUpTo visits the remaining records up to and including the key end, or all of them if end is nil.
func (s *sorter) sortUpTo(end []byte) error {
	if end != nil && bytes.Compare(end, s.last) <= 0 {
		return nil
	}

	ends, err := s.tryUpTo(end)
	if err != nil {
		return err
	}
	for _, end := range ends {
		if err := s.sortUpTo(end); err != nil {
			return err
		}
	}
	return nil
}

// tryUpTo attempts to do the work of sortUpTo with a single scan. It returns no keys if it has succeeded. If the
// scratch file fails, it returns the end keys of smaller windows, in order, the last of which is end.
func (s *sorter) tryUpTo(end []byte) (ends [][]byte, err error) {
	s.buffer.reset(s.MemoryBytes)
	w := window{
		sorter: s,
		end:    end,
		runs:   runFile{scratch: s.Scratch},
		// The sample gets 1/16 of the memory, and the buffer or the merge gets 7/8.
		sample: sample{maxBytes: s.MemoryBytes / 16, stride: 1},
	}
	defer w.runs.close()

	if err := s.scan(w.add); err != nil {
		return nil, err
	}
	err = w.finish()
	if !errors.Is(err, errScratch) {
		return nil, err
	}

	if s.Scratch != nil && !s.warned {
		s.warned = true
		logging.Warn(s.Scratch.Logger, "cannot sort all keys of a snapshot or hash on disk: it continues more slowly",
			"error", err.Error())
	}

	// Divide the window so that each part holds two thirds of the bytes that fit this time. The margin is needed
	// because the sample is not exact. For example, if 10 of 40 MB fit, there are 40 / (10 * 2/3) + 1 = 7 parts.
	ends, err = w.sample.divide(int(w.bytes*3/(w.heldBytes*2)) + 1)
	return append(ends, end), err
}

// emit passes the next record to the visitor, after checking its order.
func (s *sorter) emit(key, value []byte) error {
	if bytes.Compare(key, s.last) <= 0 {
		return orderError(key)
	}
	s.last = append(s.last[:0], key...)
	return s.visit(key, value)
}

func orderError(key []byte) error {
	return fmt.Errorf("sort: key %.200q is a duplicate or out of order", key)
}

// window collects the records whose keys are after sorter.last, up to and including end.
type window struct {
	*sorter
	end    []byte // nil for no upper bound
	runs   runFile
	sample sample

	failure   error // the scratch file's error; after it, the scan only counts and samples
	bytes     int64 // the size of all records in the window
	heldBytes int64 // the size of the records that were stored before the failure
}

func (w *window) add(key, value []byte) {
	visited := bytes.Compare(key, w.last) <= 0
	leftForLater := w.end != nil && bytes.Compare(key, w.end) > 0
	if visited || leftForLater {
		return
	}

	size := len(key) + len(value)
	w.bytes += int64(size)
	w.sample.offer(key)

	if w.failure == nil && !w.buffer.fits(size) {
		w.failure = w.runs.write(w.buffer.drain)
	}
	if w.failure == nil {
		w.buffer.add(key, value)
		w.heldBytes = w.bytes
	}
}

// finish visits the collected records in sorted order.
func (w *window) finish() error {
	if w.failure != nil {
		return w.failure
	}
	if w.runs.empty() {
		return w.buffer.drain(w.emit)
	}

	if err := w.runs.write(w.buffer.drain); err != nil {
		return err
	}
	w.buffer = buffer{} // free the memory for the merge
	return w.runs.mergeAll(w.MemoryBytes/8*7, w.pace, w.emit)
}

// sample keeps every stride-th key of a scan, and doubles the stride whenever it exceeds maxBytes. Once two keys have
// been offered, it always holds at least two.
type sample struct {
	maxBytes int
	stride   int

	offered int
	keys    [][]byte
	bytes   int
}

// sampleOverhead is the approximate memory that a sampled key takes in addition to its bytes.
const sampleOverhead = 48

func (s *sample) offer(key []byte) {
	selected := s.offered%s.stride == 0
	s.offered++
	if !selected {
		return
	}

	s.keys = append(s.keys, bytes.Clone(key))
	s.bytes += sampleOverhead + len(key)
	if s.bytes > s.maxBytes && len(s.keys) > 2 {
		s.halve()
	}
}

func (s *sample) halve() {
	var kept [][]byte
	s.bytes = 0
	for pair := range slices.Chunk(s.keys, 2) {
		kept = append(kept, pair[0])
		s.bytes += sampleOverhead + len(pair[0])
	}
	s.keys = kept
	s.stride *= 2
}

// divide splits the key range into at most the given number of parts with about equally many keys. It returns the last
// key of each part except the last part.
func (s *sample) divide(parts int) (ends [][]byte, err error) {
	slices.SortFunc(s.keys, bytes.Compare)
	parts = min(parts, len(s.keys))

	for part := 1; part < parts; part++ {
		next := part * len(s.keys) / parts
		if bytes.Equal(s.keys[next-1], s.keys[next]) { // with a duplicate key, the window might never get smaller
			return nil, orderError(s.keys[next])
		}
		ends = append(ends, s.keys[next-1])
	}
	return ends, nil
}
