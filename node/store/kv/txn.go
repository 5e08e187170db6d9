package kv

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// state is a state that ranges read: a consistent view of the database, an earlier state, or an unfinished batch on top
// of the database.
type state interface {
	// get returns a key's version. The caller owns the result. charge receives the size of the version in bytes before
	// it is copied, and may return an error; nil accepts any size.
	get(key []byte, charge func(bytes int) error) (KeyValue, bool, error)
	// stat is get, but the value may be missing.
	stat(key []byte) (KeyValue, bool, error)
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

// source is the newest state, which a transaction reads.
type source interface {
	state
	// scanDeleted calls f for the keys in [lo, hi) that do not exist and were deleted at or after the compacted
	// revision, in any order. All members know these. f works as in scan.
	scanDeleted(lo, hi []byte, f func(key []byte) error) error
	lease(id int64) (Lease, bool)
	leaseKeyCount(id int64) int
	position() *meta
	// atRevision returns the state at an earlier revision, which must not be compacted.
	atRevision(Revision) (state, error)
}

// isPast reports whether a requested revision is an earlier one. 0 and less are the newest.
func isPast(src source, at Revision) bool { return at > 0 && at < src.position().revision }

// stateFor returns the state that a range reads: the newest one, or the one at the requested revision.
func stateFor(src source, at Revision) (state, error) {
	if isPast(src, at) {
		return src.atRevision(at)
	}
	return src, nil
}

// holds evaluates a compare for every key of its range.
func (p *planner) holds(c *Compare) (bool, error) {
	src := p.src
	lo, hi, one := bounds(c.Key, c.End)
	needsValue := c.Target == CompareValue
	switch {
	case one && needsValue:
		kv, exists, err := src.get(lo, p.addBytes)
		return holdsFor(c, kv, exists), err
	case one:
		kv, exists, err := src.stat(lo)
		return holdsFor(c, kv, exists), err
	}

	if err := p.addScan(&p.compared, 0, span{lo, hi}, needsValue); err != nil {
		return false, err
	}

	all := holdsFor(c, KeyValue{}, false) // an empty range is compared like a missing key
	err := src.scan(lo, hi, func(kv KeyValue) (err error) {
		if needsValue {
			if err := p.addCompared(kv.ValueBytes()); err != nil {
				return err
			}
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

func holdsFor(c *Compare, kv KeyValue, exists bool) bool {
	order := 0
	switch c.Target {
	case CompareVersion:
		order = cmp.Compare(kv.Version, c.Number)
	case CompareCreate:
		order = cmp.Compare(int64(kv.CreateRevision), c.Number)
	case CompareMod:
		order = cmp.Compare(int64(kv.ModRevision), c.Number)
	case CompareLease:
		order = cmp.Compare(kv.Lease, c.Number)
	case CompareValue:
		if !exists {
			return false
		}
		order = bytes.Compare(kv.Value, c.Value)
	}

	switch c.Result {
	case CompareEqual:
		return order == 0
	case CompareGreater:
		return order > 0
	case CompareLess:
		return order < 0
	}

	return order != 0
}

// branch is the chosen branch of a transaction, with those of its nested transactions.
type branch struct {
	succeeded bool
	ops       []Op
	nested    []branch // by index in ops; nil if there are no nested transactions
	work      int      // of the whole transaction, in keys; only in the outermost branch
}

// planner finds the operations that a transaction executes, and checks them before any is executed.
type planner struct {
	work
	attached counts[int64] // keys that the puts add to each lease
}

// plan returns the branch that a transaction executes on a state, or the reason why it cannot be executed: an error of
// the command, or of a limit. w says how to count its work. t must have passed Check.
func plan(src source, t *Txn, w work) (branch, error) {
	w.src = src
	p := planner{work: w}
	b, err := p.choose(t)
	if err != nil {
		return branch{}, err
	}

	err = p.check(&b)
	b.work = p.work.total
	return b, err
}

// choose evaluates all compares, also those of nested transactions, on the state before the transaction, as in etcd.
func (p *planner) choose(t *Txn) (branch, error) {
	b := branch{succeeded: true, ops: t.Success}
	for i := range t.Compares {
		ok, err := p.holds(&t.Compares[i])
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
		if b.nested[i], err = p.choose(b.ops[i].Txn); err != nil {
			return b, err
		}
	}

	return b, nil
}

// check returns the error of the first operation that cannot be executed, as in etcd. Nothing has been changed then.
func (p *planner) check(b *branch) error {
	for i := range b.ops {
		var err error
		op := &b.ops[i]
		switch {
		case op.Range != nil:
			err = p.checkRange(op.Range)
		case op.Put != nil:
			err = p.checkPut(op.Put)
		case op.Delete != nil:
			err = p.addDelete(op.Delete)
		case op.Txn != nil:
			err = p.check(&b.nested[i])
		}

		if err != nil {
			return err
		}
	}
	return nil
}

func (p *planner) checkRange(r *RangeRequest) error {
	if err := checkRevision(p.src.position(), r.Revision); err != nil {
		return err
	}
	return p.addRange(r)
}

func (p *planner) checkPut(put *PutRequest) error {
	if put.Lease != 0 {
		if _, ok := p.src.lease(put.Lease); !ok {
			return fmt.Errorf("lease %016x: %w", uint64(put.Lease), ErrLeaseNotFound)
		}
		if err := p.checkAttach(put); err != nil {
			return err
		}
	}

	if put.IgnoreValue || put.IgnoreLease {
		_, exists, err := p.src.stat(put.Key)
		if err != nil {
			return err
		}
		if !exists {
			return ErrKeyNotFound
		}
	}

	return p.addPut(put)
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

// readRange reads a range on src, or on its state at the requested revision. The caller owns the result. charge
// receives the size of each part of the response in bytes, before it is copied, and may return an error.
func readRange(src source, r *RangeRequest, charge func(bytes int) error) (*RangeResult, error) {
	then, err := stateFor(src, r.Revision)
	if err != nil {
		return nil, err
	}

	res := &RangeResult{Revision: src.position().revision}
	lo, hi, one := bounds(r.Key, r.End)
	if one {
		var kv KeyValue
		var ok bool
		if r.CountOnly { // without the value, which nothing would limit
			kv, ok, err = then.stat(lo)
		} else {
			kv, ok, err = then.get(lo, charge)
		}
		if ok {
			res.visit(r, kv)
		}
	} else {
		err = scanInto(then, r, res, lo, hi, charge)
	}

	if err != nil {
		return nil, err
	}

	if err := then.fetchAll(res.KVs); err != nil {
		return nil, err
	}

	res.finish(r)
	return res, nil
}

// answerBytes returns about how many bytes a key takes in a response.
func answerBytes(kv *KeyValue) int {
	const overhead = 256 // its KeyValue in a slice that grows, and the same again as a protocol buffer
	return len(kv.Key) + kv.ValueBytes() + overhead
}

// scanInto reads the keys of a range up to its limit, without separated values, and counts the rest.
func scanInto(src state, r *RangeRequest, res *RangeResult, lo, hi []byte, charge func(bytes int) error) (err error) {
	var rest *rangeCount
	if r.CountOnly || !r.fetchesAll() {
		rest = src.beginCount()
		defer rest.end()
	}
	if rest != nil && r.CountOnly {
		res.Count, err = rest.count(lo, hi)
		return err
	}

	err = src.scan(lo, hi, func(kv KeyValue) error {
		res.Count++
		if res.includes(r, &kv) {
			if r.dropsValue() {
				kv = kv.withoutValue()
			}
			if err := charge(answerBytes(&kv)); err != nil {
				return err
			}
			res.KVs = append(res.KVs, kv.clone())
		}

		if rest != nil && res.Count > r.Limit {
			return errStop
		}
		return nil
	})
	if !errors.Is(err, errStop) {
		return err
	}

	n, err := rest.count(append(bytes.Clone(res.KVs[len(res.KVs)-1].Key), 0), hi)
	res.Count += n
	return err
}

// includes reports whether the next key belongs to the result before it is sorted and cut to the limit. One key more
// than the limit is read, to detect that there are more.
func (res *RangeResult) includes(r *RangeRequest, kv *KeyValue) bool {
	return !r.CountOnly && r.matches(kv) && (r.fetchesAll() || int64(len(res.KVs)) <= r.Limit)
}

// visit counts a key of the range and adds it to the result if it belongs there.
func (res *RangeResult) visit(r *RangeRequest, kv KeyValue) {
	res.Count++
	if res.includes(r, &kv) {
		res.KVs = append(res.KVs, kv)
	}
}

// finish sorts the result and cuts it to the limit.
func (res *RangeResult) finish(r *RangeRequest) {
	r.sort(res.KVs)
	if r.Limit > 0 && int64(len(res.KVs)) > r.Limit {
		res.KVs, res.More = res.KVs[:r.Limit], true
	}
	if r.KeysOnly {
		for i := range res.KVs {
			res.KVs[i].Value = nil
		}
	}
}

// fetchesAll reports whether the limit is applied only after sorting and filtering. Without a sort order, the limit
// applies to the keys in key order, and only those are sorted, as in etcd.
func (r *RangeRequest) fetchesAll() bool {
	return r.Limit <= 0 || r.Order != SortNone || r.filtered()
}

// dropsValue reports whether values are neither returned nor used for sorting.
func (r *RangeRequest) dropsValue() bool { return r.KeysOnly && r.Target != SortByValue }

// readsValues reports whether values are returned or used for sorting.
func (r *RangeRequest) readsValues() bool { return !r.CountOnly && !r.dropsValue() }

func (r *RangeRequest) filtered() bool {
	return r.MinMod != 0 || r.MaxMod != 0 || r.MinCreate != 0 || r.MaxCreate != 0
}

// matches reports whether a version passes the filters on revisions.
func (r *RangeRequest) matches(kv *KeyValue) bool {
	return between(kv.ModRevision, r.MinMod, r.MaxMod) && between(kv.CreateRevision, r.MinCreate, r.MaxCreate)
}

// between reports whether lowest <= r <= highest. A bound of 0 is no bound.
func between(r, lowest, highest Revision) bool {
	return (lowest == 0 || r >= lowest) && (highest == 0 || r <= highest)
}

// sort sorts as etcd does: a sort target other than the key without an order means ascending. Equal elements stay in
// key order.
func (r *RangeRequest) sort(kvs []KeyValue) {
	order := r.Order
	if order == SortNone {
		if r.Target == SortByKey {
			return
		}
		order = SortAscend
	}
	slices.SortStableFunc(kvs, func(a, b KeyValue) int {
		n := r.compare(&a, &b)
		if order == SortDescend {
			return -n
		}
		return n
	})
}

func (r *RangeRequest) compare(a, b *KeyValue) int {
	switch r.Target {
	case SortByVersion:
		return cmp.Compare(a.Version, b.Version)
	case SortByCreate:
		return cmp.Compare(a.CreateRevision, b.CreateRevision)
	case SortByMod:
		return cmp.Compare(a.ModRevision, b.ModRevision)
	case SortByValue:
		return bytes.Compare(a.Value, b.Value)
	}
	return bytes.Compare(a.Key, b.Key)
}

// readTxn executes a transaction that writes nothing. charge works as in readRange.
func readTxn(src source, b *branch, charge func(bytes int) error) (Result, error) {
	res := Result{Revision: src.position().revision, Succeeded: b.succeeded}
	for i := range b.ops {
		var r OpResult
		var err error
		op := &b.ops[i]
		switch {
		case op.Range != nil:
			r.Range, err = readRange(src, op.Range, charge)
		case op.Txn != nil:
			var n Result
			n, err = readTxn(src, &b.nested[i], charge)
			r.Txn = &n
		}

		if err != nil {
			return Result{}, err
		}

		res.Responses = append(res.Responses, r)
	}
	return res, nil
}
