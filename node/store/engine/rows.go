package engine

import (
	"errors"
	"fmt"
)

// ErrStop is returned by a callback to end an iteration early. The iterating function passes it on to its caller, which
// can filter it out with WithoutStop.
var ErrStop = errors.New("stop")

// WithoutStop returns nil for ErrStop, and any other error as it is.
func WithoutStop(err error) error {
	if errors.Is(err, ErrStop) {
		return nil
	}
	return err
}

// EachRow calls f for each row in [lo, hi), in order. It stops at the first error from f, and returns it. newIter is a
// Reader's NewIter method or an equivalent, and what describes the rows in error messages. f must not retain its
// arguments.
func EachRow(
	newIter func(lo, hi []byte) (Iterator, error),
	what string,
	lo, hi []byte,
	f func(key, value []byte) error,
) error {
	it, err := newIter(lo, hi)
	if err != nil {
		return ReadError(what, err)
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		if err := f(it.Key(), it.Value()); err != nil {
			return err
		}
	}
	return ReadError(what, it.Error())
}

// EachRowOfKind calls EachRow for all rows whose key starts with the byte prefix.
func EachRowOfKind(r Reader, what string, prefix byte, f func(key, value []byte) error) error {
	return EachRow(r.NewIter, what, []byte{prefix}, []byte{prefix + 1}, f)
}

// ReadError wraps an engine error with a description of the data that was being read. It returns nil if err is nil.
func ReadError(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("read %s: %w", what, err)
}

// Writer wraps a Batch so that callers need not check every write. It records the first error, which Commit returns.
type Writer struct {
	Batch Batch
	err   error
}

// Set writes a row.
func (w *Writer) Set(key, value []byte) { w.SetOrDelete(key, value, true) }

// Append writes a new value row. See Batch.Append.
func (w *Writer) Append(key, value []byte) {
	if w.err == nil {
		w.err = w.Batch.Append(key, value)
	}
}

// Delete removes a row.
func (w *Writer) Delete(key []byte) { w.SetOrDelete(key, nil, false) }

// DeleteSized deletes a row whose value has the given size. See Batch.DeleteSized.
func (w *Writer) DeleteSized(key []byte, valueBytes int) {
	if w.err == nil {
		w.err = w.Batch.DeleteSized(key, valueBytes)
	}
}

// DeleteKind deletes all rows of a kind. See Batch.DeleteKind.
func (w *Writer) DeleteKind(kind byte) {
	if w.err == nil {
		w.err = w.Batch.DeleteKind(kind)
	}
}

// SetOrDelete writes a row if present is true, and deletes it otherwise.
func (w *Writer) SetOrDelete(key, value []byte, present bool) {
	switch {
	case w.err != nil:
	case present:
		w.err = w.Batch.Set(key, value)
	default:
		w.err = w.Batch.Delete(key)
	}
}

// Commit commits the batch, or returns the error of an earlier write.
func (w *Writer) Commit() error {
	if w.err != nil {
		return w.err
	}
	return w.Batch.Commit()
}

// Close releases the batch.
func (w *Writer) Close() error { return w.Batch.Close() }
