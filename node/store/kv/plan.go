package kv

import (
	"context"
	"fmt"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/limit"
	"raftsman.dev/node/store/mvcc"
)

// A rejected transaction must change nothing, but it may hit a limit in its very last operation. A transaction
// therefore runs in two phases. The plan phase does everything that can fail: the compares, the checks and the reads.
// It only notes the writes in memory, so that later reads see them. The execution phase then performs the writes, and
// cannot be rejected.
//
//	operation     plan                                              execution
//	put b         notes b                                           writes b
//	delete [c,e)  counts its keys, notes [c,e)                      deletes [c,e)
//	delete [d,f)  counts the keys of [e,f), notes [c,f)             deletes [e,f)
//	get [a,z)     reads the store with b, and without [c,f)         nothing
//
// Every member runs the plan phase, even if none of its clients waits for the response, because all members must reject
// the same transactions. Without a waiting client, a member only skips reading the response's large values.
//
// A "branch" is the list of operations that the compares have chosen, Success or Failure, together with their results.
// "Work" measures how long a transaction would keep the store busy, roughly in keys visited. A transaction that exceeds
// its work limit is rejected.

// planner runs the plan phase of one transaction. Its methods return both rejections and failures of the store.
type planner struct {
	b        *batch
	limits   command.Limits
	noAnswer bool         // no client waits for the response, or a value in it is damaged
	newest   plannedState // reads the newest state, including the writes noted so far

	// The writes so far.
	unindexed   []*command.Op // puts and single-key deletes that are not in written yet
	written     mvcc.WriteSet // puts and single-key deletes, indexed for reads by indexWrites
	deleted     mvcc.Coverage // deleted ranges
	deletesPuts bool          // the transaction may delete a key that it has put

	// The costs so far, which are checked against the limits.
	work                  int    // roughly, the number of keys visited
	passes                []pass // the ranges scanned, for limits.FreePass
	responseBytes         int
	keptValues, keptBytes int // the existing values that puts with IgnoreValue write again
}

// begin starts a transaction. A command without a work limit gets the default, together with FreePass. FreePass exempts
// the keys in deleted ranges, and the first two scans of any key, from the work limit.
func (p *planner) begin(b *batch, limits command.Limits, noAnswer bool) {
	if limits.Work == 0 {
		limits.Work = limit.DefaultWork
		limits.FreePass = true
	}
	p.b = b
	p.written = b.keys.NewWriteSet()
	p.limits = limits
	p.noAnswer = noAnswer
	p.newest.planner = p
}

// end resets the planner, so that it keeps no memory of the transaction alive. Only a small buffer for unindexed is
// reused.
func (p *planner) end() {
	const reusedWrites = 1024
	if cap(p.unindexed) > reusedWrites {
		p.unindexed = nil
	}
	clear(p.unindexed)
	*p = planner{unindexed: p.unindexed[:0]}
}

// plan evaluates the compares, and returns the chosen branch (Success or Failure) with the results of its reads.
func (p *planner) plan(t *command.Txn) (branch, error) {
	if err := t.Check(); err != nil { // a decoded command is well-formed, but may exceed a limit
		return branch{}, err
	}
	chosen, err := chooseBranch(&p.newest, t)
	if err != nil {
		return branch{}, err
	}
	if err := p.check(&chosen); err != nil {
		return branch{}, err
	}

	// The client API has already checked for duplicate writes. They are checked again here because the history cannot
	// represent a key that is written twice in one revision. One kind of duplicate can pass the check: a put whose key
	// the transaction deletes afterwards. deletesPuts is set if that is possible.
	if p.deletesPuts, err = t.CheckDuplicateWrites(context.Background()); err != nil {
		return branch{}, err
	}

	err = p.readAll(&chosen)
	if err == nil && p.deletesPuts { // the execution phase calls deletesAgain, which needs the index
		err = p.indexWrites()
	}
	return chosen, err
}

// check returns the error of the first operation that cannot be executed, as in etcd.
func (p *planner) check(b *branch) (err error) {
	for i := 0; i < len(b.ops) && err == nil; i++ {
		op := &b.ops[i]
		switch {
		case op.Range != nil:
			err = p.b.meta.CheckRevision(op.Range.Revision)
		case op.Put != nil:
			err = p.checkPut(op.Put)
		case op.Txn != nil:
			err = p.check(&b.nested[i])
		}
	}
	return err
}

// checkPut rejects a put whose lease does not exist, or that keeps the value or lease of a key that does not exist. A
// non-renewable lease, which is left from before a restore, counts as missing.
func (p *planner) checkPut(put *command.PutRequest) error {
	if put.Lease != 0 {
		if l, exists := p.b.lease(put.Lease); !exists || l.NonRenewable {
			return fmt.Errorf("lease %016x: %w", uint64(put.Lease), ErrLeaseNotFound)
		}
	}
	if !put.IgnoreValue && !put.IgnoreLease {
		return nil
	}

	kept, exists, err := p.newest.Find(put.Key, put.IgnoreValue)
	switch {
	case err != nil:
		return err
	case !exists:
		return ErrKeyNotFound
	case put.IgnoreLease && p.isNonRenewable(kept.Lease):
		return fmt.Errorf("lease %016x: %w", uint64(kept.Lease), ErrLeaseNotFound)
	case put.IgnoreValue:
		return p.addKept(kept.ValueBytes())
	}
	return nil
}

func (p *planner) isNonRenewable(lease int64) bool {
	l, exists := p.b.lease(lease)
	return exists && l.NonRenewable
}

// readAll performs the reads of the operations in b, and notes their writes.
func (p *planner) readAll(b *branch) (err error) {
	if len(b.ops) > 0 && !p.noAnswer {
		b.results = make([]OpResult, len(b.ops))
	}

	for i := 0; i < len(b.ops) && err == nil; i++ {
		var r OpResult
		op := &b.ops[i]
		switch {
		case op.Range != nil:
			r.Range, err = p.newRead(op.Range, plannedState{planner: p, at: op.Range.Revision}).read()
		case op.Txn != nil:
			err = p.readAll(&b.nested[i])
		case op.Put != nil:
			var prev []KeyValue
			prev, err = p.noteKey(op, op.Put.Key, op.Put.PrevKV)
			r.Put = &PutResult{}
			if len(prev) > 0 {
				r.Put.Prev = &prev[0]
			}
		default:
			r.Delete = &DeleteResult{}
			r.Delete.Prev, err = p.noteDelete(b, i)
		}

		if b.results != nil {
			b.results[i] = r
		}
	}
	return err
}

func (p *planner) newRead(r *command.RangeRequest, src plannedState) *rangeRead {
	return &rangeRead{RangeRequest: r, src: &src, reserve: p.addResponse, discard: p.noAnswer}
}

// noteKey notes op, which writes the single key. If prevKV is set, it returns the key's previous version, if any.
func (p *planner) noteKey(op *command.Op, key []byte, prevKV bool) (prev []KeyValue, err error) {
	if prevKV {
		res, err := p.newRead(&command.RangeRequest{Key: key}, p.newest).read()
		if err != nil {
			return nil, err
		}
		prev = res.KVs
	}
	p.unindexed = append(p.unindexed, op)
	return prev, nil
}

// noteDelete notes the delete b.ops[i], and returns the previous versions if the delete asks for them. For a range, it
// stores in b.deleted[i] the parts that the execution phase must delete.
func (p *planner) noteDelete(b *branch, i int) ([]KeyValue, error) {
	d := b.ops[i].Delete
	lo, hi, singleKey := command.Bounds(d.Key, d.End)
	if singleKey {
		return p.noteKey(&b.ops[i], lo, d.PrevKV)
	}

	if b.deleted == nil {
		b.deleted = map[int][]mvcc.Span{}
	}
	b.deleted[i] = p.deleted.Add(mvcc.Span{Lo: lo, Hi: hi}) // the parts that no earlier delete covers
	if p.limits.FreePass && !d.PrevKV {                     // the keys count towards no limit, so skip the scan
		return nil, p.addWork(command.SeekWork * len(b.deleted[i]))
	}

	// Scan the deleted keys to charge their work, and to collect them for PrevKV. The range is already in p.deleted,
	// which normally hides it from reads. The field deleting makes this scan see the keys nevertheless.
	read := p.newRead(&command.RangeRequest{CountOnly: !d.PrevKV}, plannedState{planner: p, deleting: true})
	for _, s := range b.deleted[i] {
		if err := read.scan(s.Lo, s.Hi); err != nil {
			return nil, err
		}
	}
	res, err := read.finish()
	if err != nil {
		return nil, err
	}
	return res.KVs, nil
}

// indexWrites makes the noted writes visible to reads. It is called lazily, because most transactions read nothing
// after a write.
func (p *planner) indexWrites() (err error) {
	at := p.b.meta.Revision + 1
	for _, op := range p.unindexed {
		var next KeyValue
		if op.Delete != nil {
			// A KeyValue with Version 0 stands for a deletion.
			next = KeyValue{Key: op.Delete.Key, ModRevision: at}
		} else if next, _, err = p.b.versionOf(op.Put, at); err != nil {
			return err
		}
		p.written.Put(next)
	}

	clear(p.unindexed)
	p.unindexed = p.unindexed[:0]
	return nil
}

// deletesAgain reports whether the planned transaction later deletes key, which it puts. It may do so with a range, or
// with a single-key delete, which p.written holds as Version 0.
func (p *planner) deletesAgain(key []byte) bool {
	return p.deletesPuts && (p.deleted.Contains(key) || p.written.Find(key).Version == 0)
}
