package kv

import (
	"context"
	"errors"
	"time"
)

// A small command can take far more memory and time than its size: it may keep large values, or scan
// the same keys many times. Every member pays that cost, applies no other command meanwhile, and pays it again when it
// replays its log. So the member that receives a request measures the cost before it proposes the command. It measures
// on its own state, which lacks the writes that are still on their way through the log.

// Errors of CheckCost.
var (
	ErrKeepsTooMuch = errors.New("the transaction keeps more than 8 MiB of values with ignore_value: split it")
	ErrScansTooMuch = errors.New("the compares and ranges of the transaction take too long to scan for one write: " +
		"use fewer or smaller ranges, or read them in a request that does not write")
)

const (
	// keptFactor is how many times a kept value is in memory while it is written: 3.6 were measured with values of 1.4
	// MB.
	keptFactor = 4
	// maxKeptBytes is how much memory the kept values of one transaction may take.
	maxKeptBytes = keptFactor * 8 << 20
	// maxScanTime is how long the scans of a writing transaction may take, besides the slowest one.
	maxScanTime = time.Second
	// ownPutTime is how long a scan takes for a key that the transaction itself has put, as measured.
	ownPutTime = 50 * time.Nanosecond
)

// CheckCost returns an error if a writing transaction would take too much memory or time on the current state:
// ErrKeepsTooMuch or ErrScansTooMuch. It does not evaluate compares, so either branch counts.
func (s *Store) CheckCost(ctx context.Context, t *Txn) error {
	if err := s.checkScans(ctx, t); err != nil {
		return err
	}
	return s.checkKeptValues(t)
}

// checkKeptValues limits the values that puts with IgnoreValue write again. One is always allowed: a request has
// contained it.
func (s *Store) checkKeptValues(t *Txn) error {
	keeps := func(op *Op) bool { return op.Put != nil && op.Put.IgnoreValue }
	if t.count(keeps) < 2 {
		return nil
	}

	v := s.View()
	defer v.Close()

	total := 0 // bytes of memory
	add := func(bytes int) error {
		total += keptFactor * bytes
		if total > maxKeptBytes {
			return ErrKeepsTooMuch
		}
		return nil
	}

	return t.addLarger(&total, func(op *Op) error {
		if !keeps(op) {
			return nil
		}
		_, _, err := v.get(op.Put.Key, add)
		return err
	})
}

// count returns the largest number of matching operations that the transaction can execute.
func (t *Txn) count(matches func(*Op) bool) (n int) {
	_ = t.addLarger(&n, func(op *Op) error {
		if matches(op) {
			n++
		}
		return nil
	})
	return n
}

// checkScans executes the scans of a transaction and limits their time. The slowest one does not count, so that a store
// of any size allows one scan, and one pause of this process rejects nothing. Counting keys would not suffice: a scan
// also passes deleted keys and history that it does not return. Without Options.Clock there is no limit.
func (s *Store) checkScans(ctx context.Context, t *Txn) error {
	now := s.opts.Clock.Now
	scans := t.appendScans(nil)
	if now == nil || len(scans) < 2 {
		return nil
	}

	v := s.View()
	defer v.Close()

	v.ctx = ctx
	puts := putsOf(t)
	var total, slowest time.Duration
	for _, r := range scans {
		began := now()
		ownPuts, err := v.tryScan(r, &puts)
		if err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}

		took := now().Sub(began) + time.Duration(ownPuts)*ownPutTime
		total += took
		slowest = max(slowest, took)
		if total-slowest > maxScanTime {
			return ErrScansTooMuch
		}
	}

	return nil
}

// tryScan scans a range without a result. It returns how many of the transaction's own puts the range covers.
func (v *View) tryScan(r *RangeRequest, puts *txnPuts) (ownPuts int, err error) {
	if checkRevision(&v.meta, r.Revision) != nil {
		return 0, nil // fails when the command is applied
	}

	src, err := stateFor(v, r)
	if err != nil {
		return 0, err
	}

	lo, hi, one := bounds(r.Key, r.End)
	if one {
		_, _, err := src.get(lo, nil)
		return 0, err
	}

	from, to := puts.find(lo, hi)
	return to - from, src.scan(lo, hi, r.readsValues(), func(KeyValue) error { return nil })
}

// appendScans appends what the compares and operations of both branches read beyond their responses. The limit of a
// range saves nothing, because a batch counts the remaining keys by a scan.
func (t *Txn) appendScans(scans []*RangeRequest) []*RangeRequest {
	for i := range t.Compares {
		c := &t.Compares[i]
		readsValue := c.Target == CompareValue
		if len(c.End) > 0 || readsValue {
			scans = append(scans, &RangeRequest{Key: c.Key, End: c.End, KeysOnly: !readsValue})
		}
	}
	for _, ops := range [][]Op{t.Success, t.Failure} {
		for i := range ops {
			op := &ops[i]
			switch {
			case op.Range != nil && op.Range.readsBeyondResponse():
				scans = append(scans, op.Range)
			case op.Delete != nil && len(op.Delete.End) > 0:
				scans = append(scans, &RangeRequest{Key: op.Delete.Key, End: op.Delete.End, KeysOnly: true})
			case op.Txn != nil:
				scans = op.Txn.appendScans(scans)
			}
		}
	}
	return scans
}

// readsBeyondResponse reports whether a range may read more than it returns: other keys, a value that it only counts,
// or history.
func (r *RangeRequest) readsBeyondResponse() bool {
	return len(r.End) > 0 || r.CountOnly || r.Revision > 0
}
