package listen

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// measurementsPerBudget is how many measurements a receiveBudget takes while the port reads as much as the budget.
const measurementsPerBudget = 4

// receiveBudget limits the memory that the kernel holds in the receive buffers of a port's connections.
//
// These buffers fill only while clients send faster than the member reads. A fixed small size would slow every large
// request: with 416 KiB, a put of 1 MB over a round trip of 50 ms takes twice as long. The buffers therefore keep the
// kernel's automatic size, and a burst can exceed the budget by the windows that were open when it began. While it
// does:
//
//   - Each connection that reads shrinks its window, so that its client does not refill the buffer.
//   - The excess is charged, so that the heap leaves room for it.
//
// A burst makes the heap grow only as the member reads it. Measuring after a fixed amount of reading is therefore in
// time, however busy the processors are.
type receiveBudget struct {
	bytes int64
	// measure returns the memory in all receive buffers.
	measure func() int64
	charge  func(excess int64)

	read      atomic.Int64 // the bytes that have been read since the last measurement
	excess    atomic.Int64
	measuring sync.Mutex
	// followUp measures again during an excess, which can end without reads if connections are closed.
	followUp *time.Timer
}

func (b *receiveBudget) noteRead(bytes int) {
	if b.read.Add(int64(bytes)) >= b.bytes/measurementsPerBudget {
		b.update()
	}
}

// update measures the buffers, and charges their excess.
func (b *receiveBudget) update() {
	b.read.Store(0)
	b.measuring.Lock()
	defer b.measuring.Unlock()

	excess := max(b.measure()-b.bytes, 0)
	if b.excess.Swap(excess) != excess {
		b.charge(excess)
	}

	if b.followUp != nil {
		b.followUp.Stop()
	}
	if excess > 0 {
		b.followUp = time.AfterFunc(remeasureAfter, b.update)
	}
}

// receiver reads from one socket within a receiveBudget.
type receiver struct {
	socket *net.TCPConn
	budget *receiveBudget
	// restoreWindow is set while the socket's window is shrunk.
	restoreWindow func()
}

// read is like the socket's Read, but calls must not overlap.
func (r *receiver) read(b []byte) (int, error) {
	isExceeded := r.budget.excess.Load() > 0
	switch {
	case isExceeded && r.restoreWindow == nil:
		r.restoreWindow = shrinkWindow(r.socket)
	case !isExceeded && r.restoreWindow != nil:
		r.restoreWindow()
		r.restoreWindow = nil
	}

	n, err := r.socket.Read(b)
	r.budget.noteRead(n)
	return n, err
}
