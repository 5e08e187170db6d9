package kv

import (
	"bytes"
	"cmp"
	"container/heap"
	"errors"
	"math"
	"slices"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/mvcc"
)

// answerBytes returns about how many bytes a key takes in a response.
func answerBytes(kv *KeyValue) int {
	const overhead = 256 // its KeyValue in a slice that grows, and the same again as a protocol buffer
	return len(kv.Key) + kv.ValueBytes() + overhead
}

// rangeRead reads one range. It holds no more keys than the limit of the range, and reads only the separated values
// that it returns or sorts by.
type rangeRead struct {
	*command.RangeRequest
	src state
	// reserve is Budget.Reserve. What it receives depends only on the logical state.
	reserve func(bytes int) error
	// discard is set if only the size of the result is needed.
	discard bool

	res      RangeResult // its KVs are a heap once matched exceeds the limit
	matched  int64       // keys that have passed the filters
	held     int         // bytes of the result so far
	reserved int         // the maximum of held
}

// read returns the result without its revision. The caller owns it.
func (r *rangeRead) read() (*RangeResult, error) {
	var err error
	lo, hi, one := command.Bounds(r.Key, r.End)
	if one {
		err = r.readKey(lo)
	} else {
		err = r.scan(lo, hi)
	}
	if err != nil {
		return nil, err
	}
	return r.finish()
}

func (r *rangeRead) readKey(key []byte) error {
	kv, exists, err := r.src.Find(key, !r.CountOnly && !r.dropsValue())
	if err != nil || !exists {
		return err
	}
	return r.visit(&kv)
}

// scan visits the keys of a span that may belong to the result, and counts the others.
func (r *rangeRead) scan(lo, hi []byte) error {
	if plan, writes := r.src.(*plannedState); writes {
		return r.scanPlan(plan, mvcc.Span{Lo: lo, Hi: hi})
	}
	return r.scanView(r.src.(viewState), lo, hi)
}

// scanPlan is scan in a write. The keys that it visits must not depend on the regions, in which members differ. So it
// visits either a number of first keys that the request determines, or all keys.
func (r *rangeRead) scanPlan(plan *plannedState, keys mvcc.Span) error {
	visit := func(kv KeyValue) error { return r.visit(&kv) }
	isPage := r.CountOnly || (r.endsAtLimit() && !r.filtered())
	if !isPage || !plan.canCount(keys) {
		return plan.Scan(keys.Lo, keys.Hi, visit)
	}

	others, err := plan.scanFirst(keys, r.neededKeys(), visit)
	r.res.Count += others
	return err
}

// neededKeys returns how many keys a count or a page needs. One more than the limit shows whether it cuts off any.
func (r *rangeRead) neededKeys() int64 {
	if r.CountOnly {
		return 0
	}
	return min(r.Limit, math.MaxInt64-1) + 1
}

func (r *rangeRead) scanView(view viewState, lo, hi []byte) error {
	skip := func(lo, hi []byte) error {
		n, err := view.Count(lo, hi)
		r.res.Count += n
		return err
	}

	switch {
	case r.CountOnly:
		return skip(lo, hi)
	case r.takesLastKeys():
		start := view.StartOfLast(lo, hi, r.neededKeys())
		if !bytes.Equal(start, lo) {
			if err := skip(lo, start); err != nil {
				return err
			}
			lo = start
		}
	}

	err := view.Scan(lo, hi, func(kv KeyValue) error {
		if err := r.visit(&kv); err != nil || !r.isComplete() {
			return err
		}
		lo = append(bytes.Clone(kv.Key), 0)
		return engine.ErrStop
	})
	if errors.Is(err, engine.ErrStop) {
		return skip(lo, hi)
	}
	return err
}

// isComplete reports whether no later key can change the result, apart from its count.
func (r *rangeRead) isComplete() bool { return r.res.More && r.endsAtLimit() }

// takesLastKeys reports whether the result consists of the greatest keys of the range.
func (r *rangeRead) takesLastKeys() bool {
	return r.selects() && r.Target == command.SortByKey && !r.filtered()
}

// visit counts the next key, and adds it to the result if it belongs there. It may change kv.
func (r *rangeRead) visit(kv *KeyValue) (err error) {
	r.res.Count++
	if r.CountOnly || r.isComplete() || !r.matches(kv) {
		return nil
	}

	r.matched++
	r.res.More = r.Limit > 0 && r.matched > r.Limit
	switch {
	case r.dropsValue():
		*kv = kv.WithoutValue()
	case r.Target == command.SortByValue:
		if *kv, err = r.src.Complete(*kv); err != nil {
			return err
		}
	}

	if r.res.More {
		return r.replaceLast(kv)
	}
	if err := r.hold(r.heldBytes(kv)); err != nil {
		return err
	}
	if !r.discard || r.selects() {
		r.res.KVs = append(r.res.KVs, kv.Clone())
	}
	return nil
}

// replaceLast puts a key in the place of the one that is sorted last in a full result, if it is sorted before that.
func (r *rangeRead) replaceLast(kv *KeyValue) error {
	if !r.selects() {
		return nil
	}
	if r.matched == r.Limit+1 {
		heap.Init(lastOnTop{r})
	}

	last := &r.res.KVs[0]
	if r.order(kv, last) > 0 {
		return nil
	}
	if err := r.hold(r.heldBytes(kv) - r.heldBytes(last)); err != nil {
		return err
	}
	*last = kv.Clone()
	heap.Fix(lastOnTop{r}, 0)
	return nil
}

// heldBytes returns the memory of a key during the scan. A large value counts only once it is certain to be read.
func (r *rangeRead) heldBytes(kv *KeyValue) int {
	if r.selects() && r.Target != command.SortByValue {
		return answerBytes(kv) - max(kv.ValueBytes()-command.LargeValueBytes, 0)
	}
	return answerBytes(kv)
}

// hold changes the size of the result, and reserves what exceeds its largest size so far.
func (r *rangeRead) hold(bytes int) error {
	r.held += bytes
	more := r.held - r.reserved
	if more <= 0 {
		return nil
	}
	r.reserved = r.held
	return r.reserve(more)
}

// finish reads the missing values, and sorts the result.
func (r *rangeRead) finish() (*RangeResult, error) {
	kvs := r.res.KVs
	missing := 0
	for i := range kvs {
		missing += answerBytes(&kvs[i]) - r.heldBytes(&kvs[i])
	}
	if err := r.hold(missing); err != nil || r.discard {
		return &RangeResult{}, err
	}

	if err := r.src.FetchAll(kvs); err != nil {
		return nil, err
	}
	if !r.inKeyOrder() {
		slices.SortFunc(kvs, func(a, b KeyValue) int { return r.order(&a, &b) })
	}
	if r.KeysOnly {
		for i := range kvs {
			kvs[i].Value = nil
		}
	}
	return &r.res, nil
}

// lastOnTop is a full result as a heap, whose size does not change.
type lastOnTop struct{ *rangeRead }

func (h lastOnTop) Len() int           { return len(h.res.KVs) }
func (h lastOnTop) Less(i, j int) bool { return h.order(&h.res.KVs[i], &h.res.KVs[j]) > 0 }
func (h lastOnTop) Swap(i, j int)      { h.res.KVs[i], h.res.KVs[j] = h.res.KVs[j], h.res.KVs[i] }
func (lastOnTop) Push(any)             {}
func (lastOnTop) Pop() any             { return nil }

func (r *rangeRead) inKeyOrder() bool {
	return r.Target == command.SortByKey && r.Order != command.SortDescend
}

// selects reports whether a later key may take the place of an earlier key.
func (r *rangeRead) selects() bool { return r.Limit > 0 && !r.inKeyOrder() }

// endsAtLimit reports whether the first match beyond the limit completes the result. With neither a sort order nor a
// filter, etcd sorts only the keys up to that one.
func (r *rangeRead) endsAtLimit() bool {
	return r.Limit > 0 && (r.inKeyOrder() || (r.Order == command.SortNone && !r.filtered()))
}

// dropsValue reports whether values are neither returned nor used for sorting.
func (r *rangeRead) dropsValue() bool { return r.KeysOnly && r.Target != command.SortByValue }

func (r *rangeRead) filtered() bool {
	return r.MinMod != 0 || r.MaxMod != 0 || r.MinCreate != 0 || r.MaxCreate != 0
}

// matches reports whether a version passes the filters on revisions.
func (r *rangeRead) matches(kv *KeyValue) bool {
	return between(kv.ModRevision, r.MinMod, r.MaxMod) && between(kv.CreateRevision, r.MinCreate, r.MaxCreate)
}

// between reports whether lowest <= r <= highest. A bound of 0 is no bound.
func between(r, lowest, highest Revision) bool {
	return (lowest == 0 || r >= lowest) && (highest == 0 || r <= highest)
}

// order compares as etcd sorts: a sort target without an order means ascending. Equal elements stay in key order.
func (r *rangeRead) order(a, b *KeyValue) int {
	n := r.compare(a, b)
	if r.Order == command.SortDescend {
		n = -n
	}
	return cmp.Or(n, bytes.Compare(a.Key, b.Key))
}

func (r *rangeRead) compare(a, b *KeyValue) int {
	switch r.Target {
	case command.SortByVersion:
		return cmp.Compare(a.Version, b.Version)
	case command.SortByCreate:
		return cmp.Compare(a.CreateRevision, b.CreateRevision)
	case command.SortByMod:
		return cmp.Compare(a.ModRevision, b.ModRevision)
	case command.SortByValue:
		return bytes.Compare(a.Value, b.Value)
	}
	return bytes.Compare(a.Key, b.Key)
}
