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

// This file connects request handlers to admission control. A read reserves memory as it goes, and needs a slot, which
// is a permit to use a CPU. Slot.Step waits for that permit, and Slot.Release gives it back.
//
// A write cannot wait for resources halfway, because all members must apply it identically. Instead, it is proposed
// with a budget (command.Limits), and is retried with a larger budget if it exceeds that. The budget has two parts:
// Work, the number of keys that the write may visit, and ResponseBytes, the size of its response.

// The initial limits for a write, which are enough for nearly all writes. Each retry multiplies the exceeded limit by
// up to limitGrowth, so all rejected attempts together cost little compared with the final attempt.
const (
	firstWork          = 2000 // keys that the write may visit
	operationWork      = 10   // additional keys per operation
	firstResponseBytes = 16 << 10
	limitGrowth        = 8
)

// streamWithinBudget calls f with the range r in chunks of about the given number of bytes, under admission control. It
// reserves memory for one chunk at a time, and holds a slot only while a chunk is being read, not while f runs.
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

	// The stream calls reserve before it reads a chunk. The new chunk's memory replaces the previous chunk's.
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
		// Release the slot while f runs, and get it back if another chunk follows.
		slot.EndChunk()
		if err := f(c); err != nil || c.Last {
			return err
		}
		return slot.Step()
	})
}

// writeWithinBudget proposes a transaction, and repeats it with larger limits for as long as it exceeds them. A
// rejected attempt changes nothing.
//
// Generous limits would avoid the repetitions. However, the admission queues charge a write for its limits rather than
// for its actual cost, so only a few such writes would fit. A write therefore gets generous limits only if no other
// write with limits is in progress (see raiseLimits). For example, a range deletion that returns 500 KB of previous
// values is proposed with these response limits:
//
//	alone                       about half of the request memory: applied
//	among other such writes     16 KiB: rejected    128 KiB: rejected    1 MiB: applied
func (s *kvServer) writeWithinBudget(ctx context.Context, t command.Txn) (kv.Result, error) {
	c := command.Command{Txn: t}
	// A small transaction touches only a few single keys. It needs no work limit, so Work stays 0, which means
	// unlimited.
	if !t.IsSmall() {
		c.Limits.Work = min(firstWork+operationWork*t.Operations(), s.limits.TxnWork)
	}

	memory := grpclimit.ResponseMemory(ctx)
	if t.ReturnsKeys() { // a previous value is usually about as large as the new value
		c.Limits.ResponseBytes = min(firstResponseBytes+grpclimit.RequestBytes(ctx), memory.MaxSize())
	}

	if c.Limits != (command.Limits{}) {
		// limitedWrites counts the writes with limits that are in progress. 1 means that this write is alone.
		if s.limitedWrites.Add(1) == 1 {
			s.raiseLimits(&c, memory)
		}
		defer s.limitedWrites.Add(-1)
	}

	for {
		// Reserve memory for the response. Await fails if the response can never fit, which ends the retries.
		if err := memory.Await(ctx, c.Limits.ResponseBytes); err != nil {
			return kv.Result{}, err
		}

		// Retries raise the work limit up to s.limits.TxnWork, and the attempt with that limit is the last. It sets
		// FreePass, which exempts deleted ranges and the first two scans of each key from the limit. A prefix of any
		// size can therefore be deleted, whereas a transaction that scans the same keys many times is still rejected.
		c.Limits.FreePass = c.Limits.Work == s.limits.TxnWork
		canRaiseWork := c.Limits.Work > 0 && !c.Limits.FreePass

		res, err := s.services.propose(ctx, c)
		switch {
		case errors.Is(err, limit.ErrResponseBytes):
			c.Limits.ResponseBytes = nextResponseBytes(memory, c.Limits.ResponseBytes)
		case errors.Is(err, limit.ErrWork) && canRaiseWork:
			c.Limits.Work = min(limitGrowth*c.Limits.Work, s.limits.TxnWork)
		default:
			return res, err
		}
	}
}

// raiseLimits gives a command generous limits, but leaves half of the memory and of the write queue for other requests.
// It raises the response limit only if it can reserve that memory immediately.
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

// nextResponseBytes returns the response limit for the attempt after one that exceeded the given limit. If limitGrowth
// times as much memory is available immediately, it reserves that memory and returns its size. Otherwise it returns the
// next larger size that the caller can wait for.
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
