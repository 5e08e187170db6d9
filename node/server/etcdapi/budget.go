package etcdapi

import (
	"context"
	"errors"

	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/limit"
)

// This file connects request handlers to admission control. A read reserves memory and a processor slot as it goes. A
// write cannot do that, because all members must apply it identically. Instead, it is proposed with a budget
// (command.Limits) for the keys that it may visit and the size of its response, and is retried with a larger budget if
// it exceeds that.

// The initial limits for a write, which are enough for nearly all writes. Each retry multiplies the exceeded limit by
// up to limitGrowth, so all rejected attempts together cost little compared with the final attempt.
const (
	firstWork          = 2000 // keys that the write may visit
	operationWork      = 10   // additional keys per operation
	firstResponseBytes = 16 << 10
	limitGrowth        = 8
)

// streamWithinBudget calls kv.View.Stream under admission control. It reserves memory for one chunk at a time, and
// holds a processor slot only while a chunk is being read, not while f runs.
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
		if err := account.AwaitStreamMemory(ctx, int64(bytes), admission.ResponseTimeout); err != nil {
			return err
		}
		reserved = int64(bytes)
		return slot.Step()
	}

	return v.Stream(ctx, r, bytes, kv.Budget{Reserve: reserve, Step: slot.Step}, func(c kv.Chunk) error {
		slot.EndChunk()
		if err := f(c); err != nil || c.Last {
			return err
		}
		return slot.Step()
	})
}

// writeWithinBudget proposes a transaction with limits that the admission queues have capacity for. The queues charge a
// write for its limits rather than for its actual cost, so only one write at a time gets generous limits. A command
// that exceeds its limits changes nothing, and is proposed again with larger limits. For example, deleting 500 KB with
// prev_kv takes these attempts:
//
//	as the only such write     1.5 MiB: applied
//	among other such writes    16 KiB: rejected    128 KiB: rejected    1 MiB: applied
func (s *kvServer) writeWithinBudget(ctx context.Context, t command.Txn) (kv.Result, error) {
	c := command.Command{Txn: t}
	if !t.IsSmall() {
		c.Limits.Work = min(firstWork+operationWork*t.Operations(), s.limits.TxnWork)
	}

	memory := grpclimit.ResponseMemory(ctx)
	if t.ReturnsKeys() { // a previous value is usually about as large as the new value
		c.Limits.ResponseBytes = min(firstResponseBytes+grpclimit.RequestBytes(ctx), memory.MaxSize())
	}

	if c.Limits != (command.Limits{}) {
		if s.limitedWrites.Add(1) == 1 {
			s.raiseLimits(&c, memory)
		}
		defer s.limitedWrites.Add(-1)
	}

	for {
		if err := memory.Await(ctx, c.Limits.ResponseBytes); err != nil {
			return kv.Result{}, err
		}

		c.Limits.FreePass = c.Limits.Work == s.limits.TxnWork
		res, err := s.services.propose(ctx, c)
		switch {
		case errors.Is(err, limit.ErrResponseBytes):
			c.Limits.ResponseBytes = nextResponseBytes(memory, c.Limits.ResponseBytes)
		case errors.Is(err, limit.ErrWork) && c.Limits.Work > 0 && !c.Limits.FreePass:
			c.Limits.Work = min(limitGrowth*c.Limits.Work, s.limits.TxnWork)
		default:
			return res, err
		}
	}
}

// raiseLimits gives a command generous limits, but leaves half of each queue for other requests.
func (s *kvServer) raiseLimits(c *command.Command, memory *admission.ResponseMemory) {
	bytes := memory.MaxSize() / 2
	if c.Txn.IsSmall() { // each operation returns at most one value
		bytes = min(bytes, c.Txn.Operations()*s.limits.RequestBytes)
	} else {
		c.Limits.Work = min(max(c.Limits.Work, admission.MaxWriteWork/2), s.limits.TxnWork)
	}

	if c.Txn.ReturnsKeys() && memory.Try(bytes) {
		c.Limits.ResponseBytes = max(c.Limits.ResponseBytes, bytes)
	}
}

// nextResponseBytes returns the response limit for the next attempt. It grows by limitGrowth only if that much memory
// is available immediately.
func nextResponseBytes(memory *admission.ResponseMemory, exceeded int) int {
	if generous := min(limitGrowth*exceeded, memory.MaxSize()); generous > exceeded && memory.Try(generous) {
		return generous
	}
	return memory.NextSize(exceeded + 1)
}

// slotOf returns a processor slot for the request of ctx.
func slotOf(ctx context.Context) *admission.Slot { return grpclimit.Account(ctx).Slot(ctx) }

// longSlotOf is like slotOf, but for work that is known to be long.
func longSlotOf(ctx context.Context) *admission.Slot { return grpclimit.Account(ctx).LongSlot(ctx) }

// backgroundSlotOf is like slotOf, but for low-priority computation.
func backgroundSlotOf(ctx context.Context) *admission.Slot {
	account := grpclimit.Account(ctx)
	return account.BackgroundSlot(ctx, account.User().Name)
}
