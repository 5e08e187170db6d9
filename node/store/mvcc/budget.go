package mvcc

import "context"

// Budget lets the caller of a read control its memory and its processor time. The zero value is no limit. An error of
// either function stops the read and is returned.
type Budget struct {
	// Reserve receives the size of each part of a response before it is allocated. It must not wait, except in
	// a stream of chunks.
	Reserve func(bytes int) error
	// Step is called on the caller's goroutine after every 0.1 to 1 ms of work, so never by a short read. It may wait:
	// the read holds its view and an iterator meanwhile, but no lock.
	Step func() error
}

// StepWork is the work between two calls of Budget.Step.
const StepWork = 1024

// meter counts the work of a client's read. A nil meter counts nothing.
type meter struct {
	ctx  context.Context
	step func() error
	work int // since the last step
}

// add counts work. It returns the error of the context or of Budget.Step.
func (m *meter) add(work int) error {
	if m == nil {
		return nil
	}

	m.work += work
	if err := m.ctx.Err(); err != nil || m.work < StepWork || m.step == nil {
		return err
	}
	m.work = 0
	return m.step()
}

// Within returns the same state for one goroutine of a request. Its passes over keys, events and leases call b.Step,
// and stop when ctx ends.
func (v *View) Within(ctx context.Context, b Budget) View {
	same := *v
	same.meter = &meter{ctx: ctx, step: b.Step}
	return same
}

// AddWork counts work that the caller does on the rows. It returns the errors of Within's context and budget.
func (v *View) AddWork(work int) error { return v.meter.add(work) }
