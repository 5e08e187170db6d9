package extsort

import (
	"bytes"
	"errors"
	"fmt"
)

// ErrDuplicate is wrapped by the error for two records with the same key.
var ErrDuplicate = errors.New("duplicate key")

func duplicateError(key []byte) error { return fmt.Errorf("sort: %w %.200q", ErrDuplicate, key) }

// Collector sorts the records of a source that can be read only once. Unlike Sort, it therefore fails if its scratch
// file fails. Keys must be distinct and not empty. It must be closed.
type Collector struct {
	memoryBytes int
	buffer      buffer
	runs        runFile
	last        []byte // the last key that was visited
}

// NewCollector returns an empty Collector.
func NewCollector(r Resources) *Collector {
	c := &Collector{memoryBytes: r.MemoryBytes, runs: runFile{scratch: r.Scratch}}
	c.buffer.setLimit(r.MemoryBytes)
	return c
}

// mergeBytes returns the memory for merging runs, which is what the buffer has until then.
func (c *Collector) mergeBytes() int { return c.memoryBytes / 8 * 7 }

// Fits reports whether a record whose key and value have the given total size fits into memory, or else into a scratch
// file that can be merged in one pass. As long as all records fit, the file holds each record only once.
func (c *Collector) Fits(size int) bool {
	const newRuns = 2 // the full buffer, and the buffer that this record begins
	return c.buffer.fits(size) || (c.runs.scratch != nil && len(c.runs.runs)+newRuns <= c.runs.fanIn(c.mergeBytes()))
}

// Add copies a record. Errors come from the scratch file.
func (c *Collector) Add(key, value []byte) error {
	if !c.buffer.fits(len(key) + len(value)) {
		if err := c.runs.write(c.buffer.drain); err != nil {
			return err
		}
	}
	c.buffer.add(key, value)
	return nil
}

// Drain visits the records in key order, and may be called only once. It calls pace regularly while it merges runs.
// Errors come from the scratch file, pace or visit, or wrap ErrDuplicate.
func (c *Collector) Drain(pace func() error, visit Visitor) error {
	emit := func(key, value []byte) error {
		if bytes.Compare(key, c.last) <= 0 {
			return duplicateError(key)
		}
		c.last = append(c.last[:0], key...)
		return visit(key, value)
	}
	if c.runs.empty() {
		return c.buffer.drain(emit)
	}

	if err := c.runs.write(c.buffer.drain); err != nil {
		return err
	}
	c.buffer.free()
	return c.runs.mergeAll(c.mergeBytes(), pace, emit)
}

// Close frees the memory and the scratch file. It may be called repeatedly.
func (c *Collector) Close() {
	c.buffer.free()
	c.runs.close()
}

// restart discards the records, but keeps the memory and the last visited key.
func (c *Collector) restart() {
	c.buffer.clear()
	c.runs.close()
	c.runs = runFile{scratch: c.runs.scratch}
}
