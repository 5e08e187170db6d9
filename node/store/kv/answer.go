package kv

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"raftsman.dev/node/store/limit"
)

// The response to a command can take far more memory than its log entry: 60 ranges over all data fit into one kilobyte.
// Only the member whose client waits creates the response. Its maximum size is reserved before the command is proposed,
// so a request for too much data is rejected before it changes anything. The data may grow before the command is
// applied. If the response then exceeds the reservation, it is omitted, and the result says so: the command is
// committed and all members apply it.

// errAnswerTooLarge stops the reads of a command whose response exceeds its limit.
var errAnswerTooLarge = errors.New("answer too large")

// charge adds to the size of the response. It returns errAnswerTooLarge if there will be no response.
func (e *txnExecution) charge(bytes int) error {
	e.txnAnswerBytes += bytes
	e.answerBytes += bytes
	if e.maxAnswerBytes > 0 && e.txnAnswerBytes > e.maxAnswerBytes {
		e.noAnswer = true
	}
	if e.noAnswer {
		return errAnswerTooLarge
	}
	return nil
}

// read reads a range. It sees the transaction's own writes, unless the range names a revision.
func (e *txnExecution) read(r *RangeRequest) (*RangeResult, error) {
	if e.noAnswer {
		return nil, nil
	}
	res, err := readRange(e.batch, r, e.charge)
	if errors.Is(err, errAnswerTooLarge) {
		return nil, nil
	}
	return res, e.answerError(err)
}

// answerHeadroomBytes is by how many bytes a response may exceed its measured size when the command is applied, in
// addition to a quarter of that size.
const answerHeadroomBytes = 4 << 20

// ReserveAnswer measures the response to a writing transaction on the current state, including the transaction's own
// writes, for the larger of the branches. reserve receives the bytes as they add up; its error stops the measurement
// and is returned. maxBytes is the value for Entry.MaxAnswerBytes: the measured size and some reserve. It is 0 if
// the transaction returns at most one key, whose size the limit for requests bounds.
//
// The transaction must have passed Check. ReserveAnswer returns limit.ErrWork if the ranges of a branch exceed that
// limit, also if the other branch would be executed.
func (s *Store) ReserveAnswer(ctx context.Context, t *Txn, reserve func(bytes int) error) (maxBytes int, err error) {
	if t.all(func(op *Op) bool { return op.returnedRange() == nil }) {
		return 0, nil
	}

	err = s.readInTurn(ctx, t, func(v *View) (err error) {
		maxBytes, err = v.measureAnswer(t, reserve)
		return err
	})
	return maxBytes, err
}

// measureAnswer is ReserveAnswer on a view.
func (v *View) measureAnswer(t *Txn, reserve func(bytes int) error) (maxBytes int, err error) {
	m := answerMeasurement{view: v, puts: putsOf(t), reserve: reserve}
	severalKeys := false
	for _, ops := range [][]Op{t.Success, t.Failure} {
		m.total = 0
		m.keys = 0
		m.work = work{src: v, max: limit.Work}
		if err := addOps(ops, &m.total, m.addOp); err != nil {
			return 0, err
		}
		severalKeys = severalKeys || m.keys > 1
	}

	if !severalKeys {
		return 0, nil
	}
	return m.largest + m.largest/4 + answerHeadroomBytes, nil
}

// addLarger adds up what the operations of a transaction need, for the larger of its branches. add adds one operation
// to sum.
func (t *Txn) addLarger(sum *int, add func(*Op) error) error {
	before, largest := *sum, *sum
	for _, ops := range [][]Op{t.Success, t.Failure} {
		*sum = before
		if err := addOps(ops, sum, add); err != nil {
			return err
		}
		largest = max(largest, *sum)
	}

	*sum = largest
	return nil
}

// addOps is addLarger for one branch.
func addOps(ops []Op, sum *int, add func(*Op) error) (err error) {
	for i := 0; i < len(ops) && err == nil; i++ {
		if ops[i].Txn != nil {
			err = ops[i].Txn.addLarger(sum, add)
		} else {
			err = add(&ops[i])
		}
	}
	return err
}

// returnedRange returns the range whose keys an operation returns, or nil if it returns none.
func (o *Op) returnedRange() *RangeRequest {
	switch {
	case o.Range != nil && !o.Range.CountOnly:
		return o.Range
	case o.Put != nil && o.Put.PrevKV:
		return &RangeRequest{Key: o.Put.Key}
	case o.Delete != nil && o.Delete.PrevKV:
		return &RangeRequest{Key: o.Delete.Key, End: o.Delete.End}
	}
	return nil
}

// answerMeasurement adds up the size of a response.
type answerMeasurement struct {
	view    *View
	puts    txnPuts
	reserve func(bytes int) error
	largest int // bytes of the largest branch so far, which are reserved

	// Of the current branch.
	total int // bytes
	keys  int // a range counts as two
	work  work
}

// add adds to the total, and reserves the part of it that no other branch has reserved.
func (m *answerMeasurement) add(bytes int) error {
	m.total += bytes
	more := m.total - m.largest
	m.largest = max(m.largest, m.total)
	if more <= 0 || m.reserve == nil {
		return nil
	}
	return m.reserve(more)
}

// addOp adds the keys that an operation returns. A range at a revision that cannot be read adds nothing: it fails when
// the command is applied.
func (m *answerMeasurement) addOp(op *Op) error {
	r := op.returnedRange()
	if r == nil {
		return nil
	}

	m.keys += 1 + min(len(r.End), 1)
	if checkRevision(&m.view.meta, r.Revision) != nil {
		return nil
	}

	var err error
	if op.Delete != nil {
		err = m.work.addDelete(op.Delete)
	} else {
		err = m.work.addRange(r)
	}
	if err != nil {
		return err
	}
	return m.read(r)
}

// read adds a range.
func (m *answerMeasurement) read(r *RangeRequest) error {
	src, err := stateFor(m.view, r.Revision)
	if err != nil {
		return err
	}

	lo, hi, one := bounds(r.Key, r.End)
	if one {
		kv, exists, err := src.stat(lo)
		if exists {
			err = m.add(answerBytes(&kv))
		}
		return errors.Join(err, m.add(m.puts.within(lo, append(bytes.Clone(lo), 0))))
	}

	taken := int64(0)
	err = src.scan(lo, hi, func(kv KeyValue) error {
		if !r.matches(&kv) {
			return nil
		}
		if r.dropsValue() {
			kv = kv.withoutValue()
		}
		taken++
		if taken > r.Limit && !r.fetchesAll() {
			return cmp.Or(m.add(answerBytes(&kv)), errStop)
		}
		return m.add(answerBytes(&kv))
	})

	return errors.Join(withoutStop(err), m.add(m.puts.within(lo, hi)))
}

// txnPuts contains the puts of a transaction in key order. sums[i] is the size in a response of the first i of them.
type txnPuts struct {
	keys []*PutRequest
	sums []int
}

func putsOf(t *Txn) (puts txnPuts) {
	t.all(func(op *Op) bool {
		if op.Put != nil {
			puts.keys = append(puts.keys, op.Put)
		}
		return true
	})

	slices.SortFunc(puts.keys, func(a, b *PutRequest) int { return bytes.Compare(a.Key, b.Key) })
	puts.sums = make([]int, len(puts.keys)+1)
	for i, p := range puts.keys {
		puts.sums[i+1] = puts.sums[i] + answerBytes(&KeyValue{Key: p.Key, Value: p.Value})
	}
	return puts
}

// find returns the positions of the puts in [lo, hi); a nil hi is no upper bound.
func (p *txnPuts) find(lo, hi []byte) (from, to int) {
	compare := func(put *PutRequest, key []byte) int { return bytes.Compare(put.Key, key) }
	from, _ = slices.BinarySearchFunc(p.keys, lo, compare)
	to = len(p.keys)
	if hi != nil {
		to, _ = slices.BinarySearchFunc(p.keys, hi, compare)
	}
	return from, max(from, to)
}

// within returns the size in a response of the puts in [lo, hi).
func (p *txnPuts) within(lo, hi []byte) int {
	from, to := p.find(lo, hi)
	return p.sums[to] - p.sums[from]
}
