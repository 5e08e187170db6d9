package kv

import (
	"context"
	"errors"

	"raftsman.dev/node/store/limit"
)

// The limits bound one transaction, not a thousand of them at once. So a member lets heavy transactions take turns, and
// other requests wait for a few of them at most. That decides only when a transaction runs, and never its result, so an
// estimate on the member's own state suffices.

const (
	// heavyWork is the work from which a transaction is heavy, in keys. It takes a few milliseconds.
	heavyWork = 20_000
	// heavyOperations is the number of compares and operations from which a writing transaction is heavy.
	heavyOperations = 2000
)

// AwaitTurn precedes the proposal of a command. If its transaction is heavy, AwaitTurn waits until this member has no
// other heavy one of the same user in progress, and returns a function that ends the turn. The caller must call that
// once the command is applied or lost, and not earlier because its client has left. Otherwise end is nil.
//
// The errors are those of Txn.Check and of ctx, and those of the limits that the transaction exceeds on the current
// state. They keep a command out of the log that would be rejected when it is applied.
func (s *Store) AwaitTurn(ctx context.Context, c *Command) (end func(), err error) {
	shape, err := c.Txn.shape()
	if err != nil {
		return nil, err
	}

	light := shape.operations < heavyOperations
	if light && shape.unbounded > 0 {
		light = s.tryPlan(ctx, &c.Txn, work{max: heavyWork, writing: true, estimating: true}) == nil
	}
	if light {
		return nil, nil
	}

	turn, _ := s.writeTurns.LoadOrStore(c.Caller.Name, make(chan struct{}, 1))
	if end, err = takeTurn(ctx, turn.(chan struct{})); err != nil {
		return nil, err
	}

	err = s.tryPlan(ctx, &c.Txn, work{max: limit.Work, writing: true})
	if errors.As(err, new(limit.Error)) || ctx.Err() != nil { // any other error may depend on writes in progress
		end()
		return nil, errors.Join(ctx.Err(), err)
	}
	return end, nil
}

// tryPlan plans a transaction on the current state.
func (s *Store) tryPlan(ctx context.Context, t *Txn, w work) error {
	v := s.View()
	defer v.Close()

	v.ctx = ctx
	_, err := plan(v, t, w)
	return err
}

// planRead plans a read-only transaction. One with much counted work waits for its turn, which end ends. The first
// pass over a key does not count, so no ordinary read waits.
func (v *View) planRead(t *Txn) (b branch, end func(), err error) {
	b, err = plan(v, t, work{max: heavyWork})
	if !errors.Is(err, limit.ErrWork) {
		return b, func() {}, err
	}

	if end, err = takeTurn(v.ctx, v.s.readTurn); err != nil {
		return branch{}, nil, err
	}
	if b, err = plan(v, t, work{max: limit.Work}); err != nil {
		end()
		return branch{}, nil, err
	}
	return b, end, nil
}

// takeTurn waits for the place in a channel of capacity 1.
func takeTurn(ctx context.Context, turn chan struct{}) (end func(), err error) {
	select {
	case turn <- struct{}{}:
		return func() { <-turn }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
