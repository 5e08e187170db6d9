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

// answerOverhead is the memory of a key in a response without its key and value bytes: a KeyValue in a growing slice,
// and its framing in the encoded response.
const answerOverhead = 256

// answerBytes returns the approximate memory that kv takes in a response. Bytes that it shares with the range cache
// count too, because the response keeps them alive after the cache has evicted them.
func answerBytes(kv *KeyValue) int { return len(kv.Key) + kv.ValueBytes() + answerOverhead }

// rangeRead executes one range request. The store can only scan keys in ascending order, but it can count the keys of a
// range without reading them. For a limit of 10:
//
//	order                            keys that are visited         keys that are only counted
//	ascending by key (endsAtLimit)   up to the 11th match          the later keys
//	descending by key, no filters    a few more than the last 10   the earlier keys
//	any other (keepsTopN)            all; a heap keeps the best 10 none
//
// The 11th match only sets More. As in etcd, Count is the number of all keys in the range, regardless of the filters.
//
// Large values are stored separately from their keys, and are read only if they are returned or sorted by.
//
// Memory is charged in three steps. heldBytes is the price of one key, hold adds it to the result's size, and reserve
// is called whenever that size reaches a new peak.
type rangeRead struct {
	*command.RangeRequest
	src state
	// reserve charges memory for the result, and fails if there is too little. In a transaction from the log, that
	// failure rejects the transaction. All members must agree on it, so the amounts must not depend on how a member
	// stores the data.
	reserve func(bytes int) error
	// discard is set on a member where no client waits for the response. That member must still charge the same
	// amounts, but need not build the result.
	discard bool
	// batchesReserve lets the calls to reserve lag behind by up to 1/reserveLag of the result's size, because they
	// would otherwise cost more than visiting a cached key. It must not be set for a transaction from the log, whose
	// first exceeded limit determines its error.
	batchesReserve bool

	res      RangeResult // res.KVs is a heap once matched exceeds the limit
	matched  int64       // keys that have passed the filters
	held     int         // memory that the result takes at the moment
	reserved int         // bytes passed to reserve so far, which is the peak of held once the read is done
}

// reserveLag is explained at rangeRead.batchesReserve.
const reserveLag = 64

// read returns the result without its revision.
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
	needsValue := !r.CountOnly && !r.dropsValue()
	kv, exists, err := r.src.Find(key, needsValue)
	if err != nil || !exists {
		return err
	}
	return r.visit(&kv)
}

// scan visits the keys in [lo, hi) that may belong to the result, and only counts the others.
func (r *rangeRead) scan(lo, hi []byte) error {
	if plan, isFromLog := r.src.(*plannedState); isFromLog {
		return r.scanPlan(plan, mvcc.Span{Lo: lo, Hi: hi})
	}
	return r.scanView(r.src.(viewState), lo, hi)
}

// scanPlan implements scan for a transaction that is applied from the log. Each visited key counts toward the
// transaction's work limit, so all members must visit exactly the same keys.
//
// That rules out the shortcut for descending order. It starts at the boundary of a region (a group of keys that the
// store counts together), and these boundaries differ between members. scanPlan visits either all keys, or the first
// neededKeys.
func (r *rangeRead) scanPlan(plan *plannedState, keys mvcc.Span) error {
	visit := func(kv KeyValue) error { return r.visit(&kv) }
	needsOnlyFirstKeys := r.CountOnly || (r.endsAtLimit() && !r.filtered())
	if !needsOnlyFirstKeys || !plan.canCount(keys) {
		return plan.Scan(keys.Lo, keys.Hi, visit)
	}

	others, err := plan.scanFirst(keys, r.neededKeys(), visit)
	r.res.Count += others
	return err
}

// neededKeys returns the number of keys that a count or a limited range must visit. One key beyond the limit is needed
// to set More.
func (r *rangeRead) neededKeys() int64 {
	if r.CountOnly {
		return 0
	}
	return min(r.Limit, math.MaxInt64-1) + 1
}

// scanView implements scan for a read outside the log. It counts keys instead of visiting them wherever it can.
func (r *rangeRead) scanView(view viewState, lo, hi []byte) error {
	countOnly := func(lo, hi []byte) error {
		n, err := view.Count(lo, hi)
		r.res.Count += n
		return err
	}

	switch {
	case r.CountOnly:
		return countOnly(lo, hi)
	case r.takesLastKeys():
		start := view.StartOfLast(lo, hi, r.neededKeys())
		if !bytes.Equal(start, lo) {
			if err := countOnly(lo, start); err != nil {
				return err
			}
			lo = start
		}
	}

	if err := r.preallocate(view.CountBounds(lo, hi)); err != nil {
		return err
	}

	err := view.Scan(lo, hi, func(kv KeyValue) error {
		if err := r.visit(&kv); err != nil || !r.isComplete() {
			return err
		}
		return engine.ErrStop
	})
	if !errors.Is(err, engine.ErrStop) {
		return err
	}

	// The scan began at the start of the range, because a result that ends at its limit takes the first keys.
	r.res.Count, err = view.Count(lo, hi)
	if err == nil && r.inKeyOrder() && !r.filtered() {
		// Appending a zero byte gives the next possible key.
		next := append(slices.Clip(r.res.KVs[r.Limit-1].Key), 0)
		view.RememberCount(next, hi, r.res.Count-r.Limit)
	}
	return err
}

// preallocate sizes the result for a range that has between least and most keys. Growing the result of a large list
// would take longer than reading its keys from the range cache.
func (r *rangeRead) preallocate(least, most int64) error {
	if r.Limit > 0 {
		least, most = min(least, r.Limit), min(most, r.Limit)
	}
	if r.filtered() || least == 0 {
		return nil
	}

	// This reserves no more than the keys will be charged anyway. answerOverhead covers two KeyValues.
	r.reserved = int(least) * answerOverhead
	if err := r.reserve(r.reserved); err != nil {
		return err
	}
	r.res.KVs = make([]KeyValue, 0, min(most, 2*least))
	return nil
}

// isComplete reports whether no later key can change the result, apart from its count.
func (r *rangeRead) isComplete() bool { return r.res.More && r.endsAtLimit() }

// takesLastKeys reports whether the result consists of the greatest keys of the range.
func (r *rangeRead) takesLastKeys() bool {
	return r.keepsTopN() && r.Target == command.SortByKey && !r.filtered()
}

// visit counts kv, and adds it to the result if it belongs there. It may modify kv.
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
	case r.Target == command.SortByValue: // a large value is needed now, for the comparison
		if *kv, err = r.src.Complete(*kv); err != nil {
			return err
		}
	}

	// More means that the result already has Limit keys.
	if r.res.More {
		return r.replaceLast(kv)
	}
	if err := r.hold(r.heldBytes(kv)); err != nil {
		return err
	}
	// Even a discarded result needs its heap, because the keys that get displaced affect the charge.
	if !r.discard || r.keepsTopN() {
		if n := len(r.res.KVs); n == cap(r.res.KVs) {
			r.res.KVs = slices.Grow(r.res.KVs, n) // append alone would grow a long slice by only a quarter
		}
		r.res.KVs = append(r.res.KVs, kv.Retain())
	}
	return nil
}

// replaceLast handles a match when the result is already full. If kv sorts before the result's last key, it replaces
// that key.
func (r *rangeRead) replaceLast(kv *KeyValue) error {
	if !r.keepsTopN() {
		return nil
	}
	// The result becomes a heap at the first match beyond the limit.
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
	*last = kv.Retain()
	heap.Fix(lastOnTop{r}, 0)
	return nil
}

// heldBytes returns the memory that is charged for kv during the scan. That is normally its full size. However, a key
// in the heap can still be displaced, so its large value has not been read (unless it is sorted by). Only
// LargeValueBytes of such a value are charged now, and finish charges the rest for the keys that remain.
func (r *rangeRead) heldBytes(kv *KeyValue) int {
	if r.keepsTopN() && r.Target != command.SortByValue {
		return answerBytes(kv) - max(kv.ValueBytes()-command.LargeValueBytes, 0)
	}
	return answerBytes(kv)
}

// hold adds bytes to the size of the result. bytes is negative if a smaller key displaces a larger one. Reserved memory
// is never given back: the sizes 100, 80 and 130 reserve 100, nothing and 30.
func (r *rangeRead) hold(bytes int) error {
	r.held += bytes
	more := r.held - r.reserved
	if more <= 0 || (r.batchesReserve && more < r.held/reserveLag) {
		return nil
	}
	r.reserved = r.held
	return r.reserve(more)
}

// finish reads the missing values, and sorts the result.
func (r *rangeRead) finish() (*RangeResult, error) {
	kvs := r.res.KVs
	unchargedBytes := 0
	if r.keepsTopN() {
		for i := range kvs {
			unchargedBytes += answerBytes(&kvs[i]) - r.heldBytes(&kvs[i])
		}
	}
	r.batchesReserve = false
	if err := r.hold(unchargedBytes); err != nil || r.discard {
		return &RangeResult{}, err
	}

	if err := r.src.FetchAll(kvs); err != nil {
		return nil, err
	}
	if !r.inKeyOrder() {
		slices.SortFunc(kvs, func(a, b KeyValue) int { return r.order(&a, &b) })
	}
	if r.KeysOnly && !r.dropsValue() {
		for i := range kvs {
			kvs[i].Value = nil
		}
	}
	return &r.res, nil
}

// lastOnTop is a fixed-size heap over a full result, whose top is the key that sorts last.
type lastOnTop struct{ *rangeRead }

func (h lastOnTop) Len() int           { return len(h.res.KVs) }
func (h lastOnTop) Less(i, j int) bool { return h.order(&h.res.KVs[i], &h.res.KVs[j]) > 0 }
func (h lastOnTop) Swap(i, j int)      { h.res.KVs[i], h.res.KVs[j] = h.res.KVs[j], h.res.KVs[i] }
func (lastOnTop) Push(any)             {}
func (lastOnTop) Pop() any             { return nil }

func (r *rangeRead) inKeyOrder() bool {
	return r.Target == command.SortByKey && r.Order != command.SortDescend
}

// keepsTopN reports whether a key that is scanned later may displace an earlier key from the result.
func (r *rangeRead) keepsTopN() bool { return r.Limit > 0 && !r.inKeyOrder() }

// endsAtLimit reports whether the scan can stop at the first match beyond the limit. That holds in ascending key order.
//
// It also holds for a request that has a sort target, but neither an order nor a filter. This copies a quirk of etcd,
// which with a limit of 10 reads the first 11 keys and sorts only those.
func (r *rangeRead) endsAtLimit() bool {
	return r.Limit > 0 && (r.inKeyOrder() || (r.Order == command.SortNone && !r.filtered()))
}

// dropsValue reports whether values are neither returned nor used for sorting.
func (r *rangeRead) dropsValue() bool { return r.KeysOnly && r.Target != command.SortByValue }

func (r *rangeRead) filtered() bool {
	return r.MinMod != 0 || r.MaxMod != 0 || r.MinCreate != 0 || r.MaxCreate != 0
}

// matches reports whether kv passes the revision filters.
func (r *rangeRead) matches(kv *KeyValue) bool {
	return between(kv.ModRevision, r.MinMod, r.MaxMod) && between(kv.CreateRevision, r.MinCreate, r.MaxCreate)
}

// between reports whether lowest <= r <= highest. A bound of 0 is no bound.
func between(r, lowest, highest Revision) bool {
	return (lowest == 0 || r >= lowest) && (highest == 0 || r <= highest)
}

// order compares two keys in the requested sort order. As in etcd, a sort target without an order means ascending, and
// ties are in key order.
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
