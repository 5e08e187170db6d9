package kv

import (
	"context"
	"errors"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
)

// errStop ends an iteration early. The function that iterates returns it.
var errStop = errors.New("stop")

// withoutStop returns nil for errStop, and any other error as it is.
func withoutStop(err error) error {
	if errors.Is(err, errStop) {
		return nil
	}
	return err
}

// eachRow calls f for the rows in [lo, hi) in order, until f returns an error, which it returns. newIter is a method of
// an engine's reader, and what names the rows in its errors. f must not keep its arguments.
func eachRow(
	newIter func(lo, hi []byte) (engine.Iterator, error),
	what string,
	lo, hi []byte,
	f func(key, value []byte) error,
) error {
	it, err := newIter(lo, hi)
	if err != nil {
		return readError(what, err)
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		if err := f(it.Key(), it.Value()); err != nil {
			return err
		}
	}
	return readError(what, it.Error())
}

// eachRowOfKind is eachRow for all rows whose key begins with a prefix, such as prefixLease.
func eachRowOfKind(r engine.Reader, what string, prefix byte, f func(key, value []byte) error) error {
	return eachRow(r.NewIter, what, []byte{prefix}, []byte{prefix + 1}, f)
}

// getMeta reads the applied row of a database whose layout is known. ok is false if there is none.
func getMeta(r engine.Reader) (m meta, ok bool, err error) {
	v, closer, err := r.Get(rowApplied())
	if err != nil || closer == nil {
		return meta{}, false, readError("the applied row", err)
	}
	m, err = decodeMeta(v)
	return m, err == nil, errors.Join(err, closer.Close())
}

// Read executes a read-only transaction on a consistent state. Errors are ErrCompacted, ErrFutureRevision, ErrClosed,
// ErrCorrupt, and those of Txn.Check and ctx.
func (s *Store) Read(ctx context.Context, t command.Txn) (Result, error) {
	return s.ReadWithin(ctx, t, Budget{})
}

// ReadWithin is Read with a budget, whose errors it also returns.
func (s *Store) ReadWithin(ctx context.Context, t command.Txn, b Budget) (Result, error) {
	if err := ctx.Err(); err != nil {
		return Result{}, err
	}
	if err := t.Check(); err != nil {
		return Result{}, err
	}

	onePointRead := len(t.Compares) == 0 && len(t.Success) == 1 && t.Success[0].Range.IsPointRead()
	if onePointRead && !t.Success[0].Range.KeysOnly && !t.Success[0].Range.CountOnly {
		if res, ok, err := s.readOne(t.Success[0].Range, b.Reserve); ok || err != nil {
			return res, err
		}
	}

	v := s.View().Within(ctx, b)
	defer v.Close()

	chosen, err := choose(v.stateAt(latest), &t)
	if err != nil {
		return Result{}, err
	}
	return v.readTxn(&chosen, b)
}

// readOne reads a single key without a snapshot: it reads the key and then checks whether a batch was committed in the
// meantime. ok is false if that happened at every attempt, during a commit, or if the database has pieces.
func (s *Store) readOne(r *command.RangeRequest, reserve func(bytes int) error) (Result, bool, error) {
	var reserved int
	var refused error
	charge := func(bytes int) error { // charges once for all attempts
		if reserve != nil && bytes > reserved {
			refused = reserve(bytes - reserved)
			reserved = bytes
		}
		return refused
	}

	const attempts = 4
	for range attempts {
		before, holds := s.published.seq.Load(), s.published.holds.Load()
		if before%2 == 1 { // a batch is being committed
			break
		}

		p, err := s.published.pin()
		if err != nil {
			return Result{}, false, err
		}

		if p.held != nil {
			return Result{}, false, p.gen.release()
		}

		kv, ok, err := storedState{r: p.gen.db, at: latest}.get(r.Key, charge)
		if err := p.gen.release(); err != nil {
			return Result{}, false, err
		}
		changed := s.published.seq.Load() != before || s.published.holds.Load() != holds
		if refused == nil && changed {
			continue
		}
		if err != nil {
			return Result{}, false, err
		}

		res := &RangeResult{Revision: p.meta.revision}
		if ok {
			res.Count = 1
		}
		if ok && (&rangeRead{RangeRequest: r}).matches(&kv) {
			res.KVs = []KeyValue{kv}
		}
		return Result{Revision: res.Revision, Succeeded: true, Responses: []OpResult{{Range: res}}}, true, nil
	}

	return Result{}, false, nil
}
