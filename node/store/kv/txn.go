package kv

import (
	"bytes"
	"cmp"

	"raftsman.dev/node/store/command"
)

// state is a state that compares and ranges read: a revision of a view, or what a write sees while it is planned.
type state interface {
	// find returns a key's version like scan, valid until the next call. Unless withValue is set, it may lack the value
	// and its size.
	find(key []byte, withValue bool) (KeyValue, bool, error)
	// scan calls f for every key in [lo, hi) in order, until f returns an error, which it returns. A nil hi is no upper
	// bound. f must not keep its argument. Separated values may be missing.
	scan(lo, hi []byte, f func(KeyValue) error) error
	// complete returns a copy of a version that scan has found, with its value. The caller owns the result.
	complete(kv KeyValue) (KeyValue, error)
	// fetchAll reads the missing values of versions that scan has found, and that KeyValue.clone has copied.
	fetchAll(kvs []KeyValue) error
	// beginCount begins a count, which must be ended. nil means that keys can only be counted by a scan.
	beginCount() *rangeCount
}

// holds evaluates a compare for every key of its range.
func holds(src state, c *command.Compare) (bool, error) {
	lo, hi, one := command.Bounds(c.Key, c.End)
	needsValue := c.Target == command.CompareValue
	if one {
		kv, exists, err := src.find(lo, needsValue)
		if err == nil && exists && needsValue {
			kv, err = src.complete(kv)
		}
		return holdsFor(c, kv, exists), err
	}

	all := holdsFor(c, KeyValue{}, false) // an empty range is compared like a missing key
	err := src.scan(lo, hi, func(kv KeyValue) (err error) {
		if needsValue {
			if kv, err = src.complete(kv); err != nil {
				return err
			}
		}

		all = holdsFor(c, kv, true)
		if !all {
			return errStop
		}
		return nil
	})
	return all, withoutStop(err)
}

func holdsFor(c *command.Compare, kv KeyValue, exists bool) bool {
	order := 0
	switch c.Target {
	case command.CompareVersion:
		order = cmp.Compare(kv.Version, c.Number)
	case command.CompareCreate:
		order = cmp.Compare(int64(kv.CreateRevision), c.Number)
	case command.CompareMod:
		order = cmp.Compare(int64(kv.ModRevision), c.Number)
	case command.CompareLease:
		order = cmp.Compare(kv.Lease, c.Number)
	case command.CompareValue:
		if !exists {
			return false
		}
		order = bytes.Compare(kv.Value, c.Value)
	}

	switch c.Result {
	case command.CompareEqual:
		return order == 0
	case command.CompareGreater:
		return order > 0
	case command.CompareLess:
		return order < 0
	}

	return order != 0
}

// branch is the chosen branch of a transaction, with those of its nested transactions.
type branch struct {
	succeeded bool
	ops       []command.Op
	nested    []branch // by index in ops; nil if there are no nested transactions

	// The plan of a write adds these, by index in ops.
	results []OpResult     // nil if no response is needed
	deleted map[int][]span // the parts of a deleted range that no earlier one covers
}

// choose evaluates all compares, also those of nested transactions, on the state before the transaction, as in etcd.
func choose(src state, t *command.Txn) (branch, error) {
	b := branch{succeeded: true, ops: t.Success}
	for i := range t.Compares {
		ok, err := holds(src, &t.Compares[i])
		if err != nil {
			return b, err
		}
		if !ok {
			b.succeeded, b.ops = false, t.Failure
			break
		}
	}

	for i := range b.ops {
		if b.ops[i].Txn == nil {
			continue
		}
		if b.nested == nil {
			b.nested = make([]branch, len(b.ops))
		}
		var err error
		if b.nested[i], err = choose(src, b.ops[i].Txn); err != nil {
			return b, err
		}
	}

	return b, nil
}

// checkRevision returns an error if a revision cannot be read; 0 and less are the newest one.
func checkRevision(now *meta, r Revision) error {
	switch {
	case r > now.revision:
		return ErrFutureRevision
	case r > 0 && r < now.compacted:
		return ErrCompacted
	}
	return nil
}

// readTxn executes a transaction that writes nothing.
func (v *View) readTxn(b *branch, budget Budget) (Result, error) {
	res := Result{Revision: v.Revision(), Succeeded: b.succeeded}
	for i := range b.ops {
		var r OpResult
		var err error
		op := &b.ops[i]
		switch {
		case op.Range != nil:
			r.Range, err = v.readRange(op.Range, budget)
		case op.Txn != nil:
			var n Result
			n, err = v.readTxn(&b.nested[i], budget)
			r.Txn = &n
		}

		if err != nil {
			return Result{}, err
		}

		res.Responses = append(res.Responses, r)
	}
	return res, nil
}

func (v *View) readRange(r *command.RangeRequest, budget Budget) (*RangeResult, error) {
	if err := checkRevision(&v.meta, r.Revision); err != nil {
		return nil, err
	}

	read := rangeRead{RangeRequest: r, src: v.stateFor(r), reserve: budget.reserve}
	read.res.Revision = v.Revision()
	return read.read()
}
