package engine

import (
	"errors"
	"fmt"
)

// ErrStop ends an iteration early. The function that iterates returns it.
var ErrStop = errors.New("stop")

// WithoutStop returns nil for ErrStop, and any other error as it is.
func WithoutStop(err error) error {
	if errors.Is(err, ErrStop) {
		return nil
	}
	return err
}

// EachRow calls f for the rows in [lo, hi) in order, until f returns an error, which it returns. newIter is a method of
// an engine's reader, and what names the rows in its errors. f must not keep its arguments.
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

// EachRowOfKind is EachRow for all rows whose key begins with a given byte.
func EachRowOfKind(r Reader, what string, prefix byte, f func(key, value []byte) error) error {
	return EachRow(r.NewIter, what, []byte{prefix}, []byte{prefix + 1}, f)
}

// ReadError wraps an error of the engine with the data that was read. A nil err stays nil.
func ReadError(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("read %s: %w", what, err)
}

// Writer adds rows to a batch of the engine. It keeps the first error, which Commit returns.
type Writer struct {
	Batch Batch
	err   error
}

// Set writes a row.
func (w *Writer) Set(key, value []byte) { w.SetOrDelete(key, value, true) }

// Delete removes a row.
func (w *Writer) Delete(key []byte) { w.SetOrDelete(key, nil, false) }

// DeleteSized is Delete for a row whose value has that many bytes.
func (w *Writer) DeleteSized(key []byte, valueBytes int) {
	if w.err == nil {
		w.err = w.Batch.DeleteSized(key, valueBytes)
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

// Commit commits the rows, unless one of them has failed.
func (w *Writer) Commit() error {
	if w.err != nil {
		return w.err
	}
	return w.Batch.Commit()
}

// Close releases the batch.
func (w *Writer) Close() error { return w.Batch.Close() }
