package kv

import (
	"bytes"
	"context"
	"errors"
)

// A small command can take far more memory and time than its size: it may delete a range, keep large values, or scan the same keys
// many times. Every member pays that cost, applies no other command meanwhile, and pays it again when it replays its log. So the
// member that receives a request measures the cost before it proposes the command. It measures on its own state, which lacks the
// writes that are still on their way through the log.

// Errors of CheckCost, besides *RemovalError.
var (
	ErrKeepsTooMuch = errors.New("the transaction keeps more bytes of values with ignore_value than the memory limit of the members allows: split it, or raise the memory limit of all members")
	ErrScansTooMuch = errors.New("the compares and ranges of the transaction scan too many keys for one write: use smaller ranges, or read them in a request that does not write")
)

const (
	// keptFactor is how many times a kept value is in memory while it is written: 3.6 were measured with values of 1.4 MB.
	keptFactor = 4
	// maxScanned is how many keys a writing transaction may scan, besides those of its largest range. It takes about a quarter
	// of a second. scannedValueBytes of values count as one more key.
	maxScanned        = 1 << 20
	scannedValueBytes = 1 << 10
)

// CheckCost returns an error if a writing transaction would take too much memory or time on the current state: a *RemovalError,
// ErrKeepsTooMuch or ErrScansTooMuch. It does not evaluate compares, so either branch counts.
func (s *Store) CheckCost(ctx context.Context, t *Txn) error {
	if err := s.checkRemoval(ctx, t); err != nil {
		return err
	}
	if err := s.checkKeptValues(t); err != nil {
		return err
	}
	return s.checkScans(ctx, t)
}

// checkKeptValues limits the values that puts with IgnoreValue write again. One is always allowed: a request has contained it.
func (s *Store) checkKeptValues(t *Txn) error {
	keeps := func(op *Op) bool { return op.Put != nil && op.Put.IgnoreValue }
	if s.opts.RemovalBytes == 0 || t.count(keeps) < 2 {
		return nil
	}
	v := s.View()
	defer v.Close()
	total := 0 // bytes of memory
	add := func(bytes int) error {
		if total += keptFactor * bytes; total > s.opts.RemovalBytes {
			return ErrKeepsTooMuch
		}
		return nil
	}
	return t.addLarger(&total, func(op *Op) (err error) {
		if keeps(op) {
			_, _, err = v.get(op.Put.Key, add)
		}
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

// checkScans limits the keys that compares and ranges scan. The largest scan does not count, so that a store of any size allows one.
func (s *Store) checkScans(ctx context.Context, t *Txn) error {
	scans := t.appendScans(nil)
	if len(scans) < 2 {
		return nil
	}
	v := s.View()
	defer v.Close()
	v.ctx = ctx
	total, largest := 0, 0
	for _, r := range scans {
		if checkRevision(&v.meta, r.Revision) != nil {
			continue // fails when the command is applied
		}
		src, err := stateFor(v, r)
		if err != nil {
			return err
		}
		lo, hi, one := bounds(r.Key, r.End)
		if one {
			hi = append(bytes.Clone(lo), 0)
		}
		before := total
		err = src.scan(lo, hi, one || r.readsValues(), func(kv KeyValue) error {
			total += 1 + len(kv.Value)/scannedValueBytes
			if largest = max(largest, total-before); total-largest > maxScanned {
				return ErrScansTooMuch
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// appendScans appends what the compares and ranges of both branches read beyond their responses. A limit saves nothing, because a
// batch counts the remaining keys by a scan.
func (t *Txn) appendScans(scans []*RangeRequest) []*RangeRequest {
	for i := range t.Compares {
		if c := &t.Compares[i]; len(c.End) > 0 || c.Target == CompareValue {
			scans = append(scans, &RangeRequest{Key: c.Key, End: c.End, KeysOnly: c.Target != CompareValue})
		}
	}
	for _, ops := range [][]Op{t.Success, t.Failure} {
		for i := range ops {
			if r := ops[i].Range; r != nil && (len(r.End) > 0 || r.CountOnly) {
				scans = append(scans, r)
			} else if ops[i].Txn != nil {
				scans = ops[i].Txn.appendScans(scans)
			}
		}
	}
	return scans
}
