package command

import (
	"bytes"
	"context"
	"fmt"
	"slices"
)

// CheckWrites returns ErrDuplicateKey if the transaction could write a key twice in one revision. It follows etcd's
// rules. In these examples, txn{...} is a nested transaction:
//
//	put a, put a                    rejected
//	put a, delete a                 rejected, in either order
//	success: put a; failure: put a  allowed, because only one branch runs
//	txn{delete a}, txn{put a}       rejected
//	txn{put a}, txn{delete a}       allowed, because etcd allows it
//	delete a, delete a              allowed
//
// It takes O(n log n) time for n writes. It stops with an error when ctx is done.
func (t *Txn) CheckWrites(ctx context.Context) error {
	_, err := t.CheckDuplicateWrites(ctx)
	return err
}

// CheckDuplicateWrites is like CheckWrites. deletesPuts reports whether the transaction contains the allowed case in
// which a nested transaction deletes a key that an earlier one has put.
func (t *Txn) CheckDuplicateWrites(ctx context.Context) (deletesPuts bool, err error) {
	if t.singleWrites() {
		return false, nil
	}
	c := writeCheck{ctx: ctx, writes: map[*Txn]branchWrites{}}
	c.count(t)
	slices.SortFunc(c.keys, bytes.Compare)
	c.keys = slices.CompactFunc(c.keys, bytes.Equal)
	// The extra element is for a delete that ends after the last key.
	c.put, c.deleted = make(fenwickTree, len(c.keys)+1), make(fenwickTree, len(c.keys)+1)
	err = c.txn(t)
	return c.deletesPuts, err
}

// singleWrites reports whether each branch has at most one write and no nested transaction, so that nothing can
// conflict. This is true for most transactions.
func (t *Txn) singleWrites() bool {
	for _, ops := range [][]Op{t.Success, t.Failure} {
		writes := 0
		for i := range ops {
			if ops[i].Put != nil || ops[i].Delete != nil {
				writes++
			}
			if ops[i].Txn != nil || writes > 1 {
				return false
			}
		}
	}
	return true
}

// writeCheck finds conflicting writes without comparing all pairs. It numbers the keys that are put, and counts in two
// Fenwick trees how many puts and deletes have touched each key so far. A put conflicts if either count for its key is
// not zero.
//
// For example, puts of b, d and f get the numbers 0, 1 and 2. A delete of [c, e) covers the numbers [1, 2), and is
// recorded as +1 at 1 and -1 at 2. The sum up to and including a key's number is then the number of deletes that cover
// the key.
//
// Within each operation list, it visits the deletes first, then the nested transactions, and then the puts. The two
// branches of a transaction exclude each other, so the first branch's writes are subtracted while the second branch is
// visited, and added back afterwards. The smaller branch goes first, so each write is subtracted and added back at most
// log n times.
type writeCheck struct {
	ctx         context.Context
	writes      map[*Txn]branchWrites
	keys        [][]byte    // all keys that are put, sorted; a range of keys is a range of indexes
	put         fenwickTree // number of puts of each key
	deleted     fenwickTree // deletes that begin at each key, minus those that end there
	done        []writeSpan // the writes visited so far, in order
	deletesPuts bool        // a delete covers a key that was put earlier
}

// branchWrites holds the number of writes in each branch of a transaction, including those of nested transactions.
type branchWrites struct{ success, failure int }

// writeSpan is a put of the key at index lo, or a delete of the keys [lo, hi).
type writeSpan struct {
	lo, hi int32
	delete bool
}

// count fills c.writes for t and its nested transactions, and adds the keys that they put to c.keys. It returns the
// number of writes in both branches.
func (c *writeCheck) count(t *Txn) int {
	n := branchWrites{success: c.countOps(t.Success), failure: c.countOps(t.Failure)}
	c.writes[t] = n
	return n.success + n.failure
}

// countOps is count for one branch.
func (c *writeCheck) countOps(ops []Op) (writes int) {
	for _, op := range ops {
		switch {
		case op.Put != nil:
			c.keys = append(c.keys, op.Put.Key)
			writes++
		case op.Delete != nil:
			writes++
		case op.Txn != nil:
			writes += c.count(op.Txn)
		}
	}
	return writes
}

// txn checks both branches of t. Each branch sees the writes before t, and later operations see the writes of both.
func (c *writeCheck) txn(t *Txn) error {
	small, large := t.Success, t.Failure
	if n := c.writes[t]; n.success > n.failure {
		small, large = large, small
	}

	from := len(c.done)
	if err := c.list(small); err != nil {
		return err
	}

	// c.done[from:to] are the small branch's writes. Hide them while the large branch is checked.
	to := len(c.done)
	for _, s := range c.done[from:to] {
		c.add(s, -1)
	}

	if err := c.list(large); err != nil {
		return err
	}

	for _, s := range c.done[from:to] {
		c.add(s, 1)
	}
	return nil
}

// list checks one branch. A conflict is detected only when a put is visited, so a put conflicts with exactly the writes
// that were visited before it. The order of the three loops therefore implements the rules of CheckWrites:
//
//  1. The branch's own deletes come first, so they conflict with all its puts, including nested puts.
//  2. Nested transactions follow in order, so a nested delete does not conflict with an earlier nested put.
//  3. The branch's own puts come last, so they conflict with all nested writes.
func (c *writeCheck) list(ops []Op) error {
	if err := c.ctx.Err(); err != nil {
		return err
	}

	for i := range ops {
		if d := ops[i].Delete; d != nil {
			c.addDelete(d)
		}
	}

	for i := range ops {
		if ops[i].Txn != nil {
			if err := c.txn(ops[i].Txn); err != nil {
				return err
			}
		}
	}

	for i := range ops {
		p := ops[i].Put
		if p == nil {
			continue
		}
		at, _ := slices.BinarySearchFunc(c.keys, p.Key, bytes.Compare)
		alreadyPut := c.put.upTo(at+1) > c.put.upTo(at)
		alreadyDeleted := c.deleted.upTo(at+1) > 0
		if alreadyPut || alreadyDeleted {
			return fmt.Errorf("key %q: %w", p.Key, ErrDuplicateKey)
		}
		c.record(writeSpan{lo: int32(at)})
	}

	return nil
}

// addDelete records the delete d. Earlier puts of its keys can only belong to nested transactions, which is allowed.
func (c *writeCheck) addDelete(d *DeleteRequest) {
	from, to := c.coveredKeys(d)
	if from >= to {
		return // no put can conflict with d
	}

	if c.put.upTo(to) > c.put.upTo(from) {
		c.deletesPuts = true
	}
	c.record(writeSpan{lo: int32(from), hi: int32(to), delete: true})
}

// coveredKeys returns the indexes [from, to) of the keys in c.keys that d deletes.
func (c *writeCheck) coveredKeys(d *DeleteRequest) (from, to int) {
	lo, hi, singleKey := Bounds(d.Key, d.End)
	from, present := slices.BinarySearchFunc(c.keys, lo, bytes.Compare)
	switch {
	case singleKey && present:
		return from, from + 1
	case singleKey:
		return from, from
	case hi == nil: // no upper bound
		return from, len(c.keys)
	}

	to, _ = slices.BinarySearchFunc(c.keys, hi, bytes.Compare)
	return from, to
}

func (c *writeCheck) record(s writeSpan) {
	c.done = append(c.done, s)
	c.add(s, 1)
}

// add counts the write s in the trees if by is 1, and takes it out again if by is -1.
func (c *writeCheck) add(s writeSpan, by int32) {
	if !s.delete {
		c.put.add(int(s.lo), by)
		return
	}
	c.deleted.add(int(s.lo), by)
	c.deleted.add(int(s.hi), -by)
}

// fenwickTree is a Fenwick tree: prefix sums and updates take O(log n) steps.
type fenwickTree []int32

func (t fenwickTree) add(at int, by int32) {
	for i := at + 1; i <= len(t); i += i & -i {
		t[i-1] += by
	}
}

// upTo returns the sum of the first n numbers.
func (t fenwickTree) upTo(n int) (sum int32) {
	for i := n; i > 0; i -= i & -i {
		sum += t[i-1]
	}
	return sum
}
