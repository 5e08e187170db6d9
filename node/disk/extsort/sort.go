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
// Errors come from scan, pace or visit, or wrap ErrDuplicate. A disk failure only slows the sort down.
func Sort(r Resources, scan func(add func(key, value []byte)) error, pace func() error, visit Visitor) error {
	s, err := Begin(r, scan, pace)
	if err != nil {
		return err
	}
	defer s.Close()
	return s.Finish(visit)
}

// Sorter is a Sort in two steps, for a caller that needs the results of a complete scan before the first record. It
// must be closed.
//
// The sort first tries to handle all keys with one scan. If the scratch file fails, or there is none, it divides the
// key range into smaller "windows", and sorts each window with another scan. A sample of the keys, taken during the
// failed scan, determines the window boundaries.
type Sorter struct {
	resources Resources
	scan      func(add func(key, value []byte)) error
	pace      func() error

	records *Collector
	window  window // of the last scan
	warned  bool
}

// Begin runs the first scan of a sort. See Sort for the arguments. Errors come from scan.
func Begin(r Resources, scan func(add func(key, value []byte)) error, pace func() error) (*Sorter, error) {
	s := &Sorter{resources: r, scan: scan, pace: pace, records: NewCollector(r)}
	if err := s.collect(nil); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// Close frees the memory and the scratch file. It may be called repeatedly.
func (s *Sorter) Close() { s.records.Close() }

// collect scans the source for the remaining records up to and including the key end, or for all of them if end is nil.
func (s *Sorter) collect(end []byte) error {
	s.records.restart()
	s.window = window{
		records: s.records,
		end:     end,
		// The sample gets 1/16 of the memory, and the collector takes 7/8.
		sample: sample{maxBytes: s.resources.MemoryBytes / 16, stride: 1},
	}
	return s.scan(s.window.add)
}

// Finish visits the records, and returns the same errors as Sort. It may be called only once.
func (s *Sorter) Finish(visit Visitor) error {
	err := s.window.failure
	if err == nil {
		err = s.records.Drain(s.pace, visit)
	}
	if !errors.Is(err, errScratch) {
		return err
	}

	if scratch := s.resources.Scratch; scratch != nil && !s.warned {
		s.warned = true
		logging.Warn(scratch.Logger, "cannot sort all keys of a snapshot or hash on disk: it continues more slowly",
			"error", err.Error())
	}

	ends, err := s.window.divide()
	if err != nil {
		return err
	}
	for _, end := range ends {
		if err := s.sortUpTo(end, visit); err != nil {
			return err
		}
	}
	return nil
}

// sortUpTo visits the remaining records up to and including the key end, or all of them if end is nil.
func (s *Sorter) sortUpTo(end []byte, visit Visitor) error {
	if end != nil && bytes.Compare(end, s.records.last) <= 0 {
		return nil
	}
	if err := s.collect(end); err != nil {
		return err
	}
	return s.Finish(visit)
}

// window collects the records whose keys are after the last visited key, up to and including end.
type window struct {
	records *Collector
	end     []byte // nil for no upper bound
	sample  sample

	failure   error // the scratch file's error; after it, the scan only counts and samples
	bytes     int64 // the size of all records in the window
	heldBytes int64 // the size of the records that were stored before the failure
}

func (w *window) add(key, value []byte) {
	visited := bytes.Compare(key, w.records.last) <= 0
	leftForLater := w.end != nil && bytes.Compare(key, w.end) > 0
	if visited || leftForLater {
		return
	}

	w.bytes += int64(len(key) + len(value))
	w.sample.offer(key)
	if w.failure != nil {
		return
	}

	w.failure = w.records.Add(key, value)
	if w.failure == nil {
		w.heldBytes = w.bytes
	} else {
		w.records.restart() // the disk space is of no use any more
	}
}

// divide returns the end keys of smaller windows, in order, the last of which is w.end.
//
// Each part holds two thirds of the bytes that fit this time. The margin is needed because the sample is not exact. For
// example, if 10 of 40 MB fit, there are 40 / (10 * 2/3) + 1 = 7 parts.
func (w *window) divide() (ends [][]byte, err error) {
	ends, err = w.sample.divide(int(w.bytes*3/(w.heldBytes*2)) + 1)
	return append(ends, w.end), err
}

// sample keeps every stride-th key of a scan, and doubles the stride whenever it exceeds maxBytes or
// maxSampleKeys. Once two keys have been offered, it always holds at least two.
type sample struct {
	maxBytes int
	stride   int

	offered int
	keys    [][]byte
	bytes   int
}

const (
	// sampleOverhead is the approximate memory that a sampled key takes in addition to its bytes.
	sampleOverhead = 48
	// maxSampleKeys is enough for hundreds of windows. Most sorts need no sample, and should not pay for a large one.
	maxSampleKeys = 4096
)

func (s *sample) offer(key []byte) {
	selected := s.offered%s.stride == 0
	s.offered++
	if !selected {
		return
	}

	s.keys = append(s.keys, bytes.Clone(key))
	s.bytes += sampleOverhead + len(key)
	tooLarge := s.bytes > s.maxBytes || len(s.keys) > maxSampleKeys
	if tooLarge && len(s.keys) > 2 {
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
			return nil, duplicateError(s.keys[next])
		}
		ends = append(ends, s.keys[next-1])
	}
	return ends, nil
}
