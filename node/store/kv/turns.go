package kv

import (
	"context"
	"errors"

	"raftsman.dev/node/store/limit"
	"raftsman.dev/node/store/turn"
)

const (
	// operationWork is the work of a compare or an operation in a write, in keys.
	operationWork = 10
	// fewOperations is the number of compares and operations up to which a transaction takes no turn, if each of them
	// concerns one key. Kubernetes sends three.
	fewOperations = 4
)

// isSmall reports whether a transaction is about as cheap as its request, so that it needs no turn.
func (s shape) isSmall() bool { return s.unbounded == 0 && s.operations <= fewOperations }

// AwaitTurn precedes the proposal of a command. Unless its transaction is small, AwaitTurn estimates its work on this
// member's state, and waits for turn.Write. It returns a function that ends the turn. The caller must call that once
// the command is applied or lost, and not earlier because its client has left.
//
// The errors are those of Txn.Check and of ctx, and those of the limits that the transaction exceeds on the current
// state. They keep a command out of the log that would be rejected when it is applied.
func (s *Store) AwaitTurn(ctx context.Context, c *Command) (end func(), err error) {
	shape, err := c.Txn.shape()
	if err != nil {
		return nil, err
	}
	if shape.isSmall() {
		return func() {}, nil
	}

	estimate := shape.operations * operationWork
	if shape.unbounded > 0 && estimate < turn.MaxWriteWork {
		counting := work{max: turn.MaxWriteWork, total: estimate, writing: true, estimating: true}
		if estimate, err = s.tryPlan(ctx, &c.Txn, counting); err != nil {
			estimate = turn.MaxWriteWork
		}
	}

	if end, err = turn.Write(ctx, estimate); err != nil || estimate < turn.MaxWriteWork {
		return end, err
	}

	_, err = s.tryPlan(ctx, &c.Txn, work{max: limit.Work, writing: true})
	if errors.As(err, new(limit.Error)) || ctx.Err() != nil { // any other error may depend on writes in progress
		end()
		return nil, errors.Join(ctx.Err(), err)
	}
	return end, nil
}

// tryPlan plans a transaction on the current state, and returns its work.
func (s *Store) tryPlan(ctx context.Context, t *Txn, w work) (total int, err error) {
	err = s.scanInTurn(ctx, func(v *View) error {
		b, err := plan(v, t, w)
		total = b.work
		return err
	})
	return total, err
}

// scanInTurn is withView in a turn.Run.
func (s *Store) scanInTurn(ctx context.Context, scan func(*View) error) error {
	return turn.Run(ctx, func() error { return s.withView(ctx, scan) })
}

// readInTurn is scanInTurn for the reads of a transaction, but takes no turn for a small one. It also returns the
// errors of Txn.Check.
func (s *Store) readInTurn(ctx context.Context, t *Txn, read func(*View) error) error {
	shape, err := t.shape()
	switch {
	case err != nil:
		return err
	case shape.isSmall():
		return s.withView(ctx, read)
	}
	return s.scanInTurn(ctx, read)
}

// withView calls read with a view of the newest state, whose scans stop when ctx ends.
func (s *Store) withView(ctx context.Context, read func(*View) error) error {
	v := s.View()
	defer v.Close()

	v.ctx = ctx
	return read(v)
}
