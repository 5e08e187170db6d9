package etcdapi

import (
	"context"
	"errors"

	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/server/intercept"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/limit"
)

// The limits of a write exceed its estimate by a margin, for its own puts and for the writes that are applied first.
const (
	marginWork          = 2000 // keys
	operationWork       = 10   // more for each operation
	marginResponseBytes = 16 << 10
)

// workGrowth is how much more work each further attempt of a write gets, so that the rejected attempts together cost
// little more than the last attempt.
const workGrowth = 8

// fewWrites is the number of concurrent writes up to which they mostly wait for the disk. Beyond it processor time
// begins to limit them, and an estimate would add 15 to 30 % to the processor time of a small write.
const fewWrites = 8

// streamWithinBudget is kv.View.Stream with memory for one chunk, and with a slot while a chunk is read.
func streamWithinBudget(
	ctx context.Context,
	v *kv.View,
	r *command.RangeRequest,
	bytes int,
	f func(kv.Chunk) error,
) error {
	account := grpclimit.Account(ctx)
	slot := account.Slot(ctx)
	defer slot.Release()

	var reserved int64
	defer func() { account.Release(reserved) }()

	reserve := func(bytes int) error {
		slot.Release()
		account.Release(reserved)
		reserved = 0
		if err := account.Keep(ctx, int64(bytes), admission.ResponseTimeout); err != nil {
			return err
		}
		reserved = int64(bytes)
		return slot.Step()
	}

	return v.Stream(ctx, r, bytes, kv.Budget{Reserve: reserve, Step: slot.Step}, func(c kv.Chunk) error {
		slot.Release()
		if err := f(c); err != nil || c.Last {
			return err
		}
		return slot.Step()
	})
}

// writeWithinBudget proposes a transaction with the limits that it needs in this member's state. The queues charge a
// write for its limits, so the largest limits for all writes would let only one run at a time.
//
// Another write may be applied first. A command that then exceeds its limits changes nothing, and is proposed again:
//
//	delete 500 KB with prev_kv                       516 KB: applied
//	the same, while another client adds 100 KB       516 KB: rejected    1,032 KB: applied
func (s *kvServer) writeWithinBudget(ctx context.Context, t command.Txn) (kv.Result, error) {
	c := command.Command{Txn: t}
	memory := grpclimit.Reservation(ctx)

	writes := s.writes.Add(1)
	defer s.writes.Add(-1)
	needsEstimate := worthEstimating(&t, writes)

	for {
		var needed command.Limits
		if needsEstimate {
			var err error
			if needed, err = s.estimate(ctx, c); err != nil {
				return kv.Result{}, err
			}
		}

		s.raiseLimits(ctx, &c, needed)
		if err := memory.Await(ctx, c.Limits.ResponseBytes); err != nil {
			return kv.Result{}, err
		}

		res, err := s.services.propose(ctx, c)
		switch {
		case errors.Is(err, limit.ErrResponseBytes):
			c.Limits.ResponseBytes = memory.NextSize(c.Limits.ResponseBytes + 1)
		case errors.Is(err, limit.ErrWork) && c.Limits.Work > 0 && !c.Limits.FreePass:
			c.Limits.Work *= workGrowth
		default:
			return res, err
		}
		needsEstimate = true
	}
}

// worthEstimating reports whether a transaction is estimated before its first attempt, given the number of writes in
// progress. Otherwise it begins with the margins alone, which are enough for nearly all writes.
func worthEstimating(t *command.Txn, writes int64) bool {
	hasLimits := !t.IsSmall() || t.ReturnsKeys()
	deletesRange := !t.All(func(op *command.Op) bool { return op.Delete == nil || len(op.Delete.End) == 0 })
	return deletesRange || (hasLimits && writes <= fewWrites)
}

// estimate returns the limits that a write needs now. The error is a missing permission, admission.ErrFull or the
// context's. This member's state may be stale, so only the log decides about all other errors.
func (s *kvServer) estimate(ctx context.Context, c command.Command) (command.Limits, error) {
	if err := s.services.authorize(ctx, func(r auth.Rights) error { return s.services.Authorize(r, c) }); err != nil {
		return command.Limits{}, err
	}

	needed, err := s.services.Estimate(ctx, c.Txn, s.limits.TxnWork)
	intercept.EndStage(ctx, intercept.StageRead)
	if errors.Is(err, admission.ErrFull) {
		return command.Limits{}, err
	}
	return needed, ctx.Err()
}

// raiseLimits gives a command at least the needed limits and their margins, as far as this member allows.
func (s *kvServer) raiseLimits(ctx context.Context, c *command.Command, needed command.Limits) {
	if !c.Txn.IsSmall() {
		work := needed.Work + marginWork + operationWork*c.Txn.Operations()
		c.Limits.Work = min(max(c.Limits.Work, work), s.limits.TxnWork)
		c.Limits.FreePass = c.Limits.Work == s.limits.TxnWork
	}

	if c.Txn.ReturnsKeys() {
		bytes := needed.ResponseBytes + grpclimit.RequestBytes(ctx) + marginResponseBytes
		c.Limits.ResponseBytes = max(c.Limits.ResponseBytes, min(bytes, grpclimit.Reservation(ctx).MaxSize()))
	}
}

// slotOf returns a slot for the work of a request.
func slotOf(ctx context.Context) *admission.Slot { return grpclimit.Account(ctx).Slot(ctx) }

// longSlotOf is slotOf for work that is known to be long.
func longSlotOf(ctx context.Context) *admission.Slot { return grpclimit.Account(ctx).LongSlot(ctx) }

// backgroundSlotOf is slotOf for work that may wait.
func backgroundSlotOf(ctx context.Context) *admission.Slot {
	account := grpclimit.Account(ctx)
	return account.BackgroundSlot(ctx, account.User().Name)
}
