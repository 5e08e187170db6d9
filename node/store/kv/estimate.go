package kv

import (
	"context"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/mvcc"
)

// Estimate returns about the limits that a transaction would need if it were applied now. It changes nothing, and reads
// no value that only the response needs. It is not exact: its reads do not see the transaction's own writes, and a read
// of a past revision does not count the keys that have changed since.
//
// The errors are limit.ErrWork beyond maxWork, and the errors of ReadWithin. The result then has the costs so far.
func (s *Store) Estimate(ctx context.Context, t *command.Txn, maxWork int, b Budget) (command.Limits, error) {
	if err := t.Check(); err != nil {
		return command.Limits{}, err
	}

	v := s.View().Within(ctx, b)
	defer v.Close()

	e := estimator{view: v, reserve: reserver(b)}
	e.costs.limits.Work = maxWork

	chosen, err := choose(e.stateAt(0), t)
	if err == nil {
		err = e.addBranch(&chosen)
	}
	return command.Limits{Work: e.costs.work, ResponseBytes: e.costs.responseBytes}, err
}

// estimator does the reads of a plan on a view, because only the applier may use the batch.
type estimator struct {
	view    *View
	reserve func(bytes int) error
	costs   planner // has no batch, and only counts
}

func (e *estimator) addBranch(b *branch) (err error) {
	for i := 0; i < len(b.ops) && err == nil; i++ {
		op := &b.ops[i]
		switch {
		case op.Txn != nil:
			err = e.addBranch(&b.nested[i])
		case op.Range != nil:
			err = e.addRead(op.Range, e.stateAt(op.Range.Revision))
		case op.Put != nil:
			err = e.addPut(op.Put)
		case op.Delete.PrevKV || len(op.Delete.End) > 0:
			d := op.Delete
			src := e.stateAt(0)
			src.counter.deleting = true
			err = e.addRead(&command.RangeRequest{Key: d.Key, End: d.End, CountOnly: !d.PrevKV}, src)
		}
	}
	return err
}

func (e *estimator) addPut(put *command.PutRequest) error {
	if !put.PrevKV && !put.IgnoreValue {
		return nil
	}

	old, exists, err := e.view.At(mvcc.Latest).Find(put.Key)
	if exists && put.IgnoreValue {
		err = e.costs.addKept(old.ValueBytes())
	}
	if exists && put.PrevKV && err == nil {
		err = e.addResponse(answerBytes(&old))
	}
	return err
}

func (e *estimator) addRead(r *command.RangeRequest, src state) error {
	if err := e.view.State.CheckRevision(r.Revision); err != nil {
		return err
	}

	read := rangeRead{RangeRequest: r, src: src, reserve: e.addResponse, discard: true}
	_, err := read.read()
	return err
}

func (e *estimator) addResponse(bytes int) error {
	e.costs.responseBytes += bytes
	return e.reserve(bytes)
}

func (e *estimator) stateAt(at Revision) *estimatedState {
	return &estimatedState{viewState{e.view.At(at)}, plannedState{planner: &e.costs, at: at}}
}

// estimatedState reads a view, and counts the work like plannedState.
type estimatedState struct {
	viewState
	counter plannedState
}

func (s *estimatedState) Scan(lo, hi []byte, f func(KeyValue) error) error {
	if _, err := s.counter.beginScan(mvcc.Span{Lo: lo, Hi: hi}); err != nil {
		return err
	}

	return s.viewState.Scan(lo, hi, func(kv KeyValue) error {
		if err := s.counter.addWork(command.KeyWork(len(kv.Key))); err != nil {
			return err
		}
		return f(kv)
	})
}

func (s *estimatedState) Complete(kv KeyValue) (KeyValue, error) {
	if err := s.counter.addWork(kv.ValueBytes() / command.BytesPerKey); err != nil {
		return KeyValue{}, err
	}
	return s.viewState.Complete(kv)
}
