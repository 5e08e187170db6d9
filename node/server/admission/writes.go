package admission

import (
	"context"

	"raftsman.dev/node/server/admission/fair"
)

// Besides its byte limit, the write queue is full when it holds maxWrites writes of any size, or writes that may visit
// MaxWriteWork keys in total. These limits bound latency, because every later write waits until those are applied.
const (
	maxWrites    = 1024
	MaxWriteWork = 100_000
)

// AdmitWrite waits until a write of the given size, which may visit up to work keys, may be proposed. The caller must
// end the ticket when the write has been applied or lost. It must not do so earlier because the client has gone. The
// error matches ErrFull or is the context's error.
func (a *Account) AdmitWrite(ctx context.Context, bytes, work int) (*fair.Ticket, error) {
	writes := a.controller.writes
	// Express all three limits in bytes. For example, a tiny write still costs 1/maxWrites of the capacity.
	cost := max(int64(bytes), writes.Capacity()/maxWrites, writes.Capacity()*int64(work)/MaxWriteWork)

	ticket := writes.Ticket(a.User())
	if err := ticket.Admit(ctx, fair.Request{Cost: cost, Timeout: a.controller.cfg.WriteTimeout}); err != nil {
		return nil, a.controller.logIfFull(a.User(), err)
	}
	return ticket, nil
}
