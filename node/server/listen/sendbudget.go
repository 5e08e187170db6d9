package listen

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxWriteBytes is the most that one write takes from the budget. The kernel accepts a large write only gradually,
	// so a measurement would miss the rest of it.
	maxWriteBytes = 64 << 10
	// writeOverhead is about what the kernel needs for a packet in addition to its data.
	writeOverhead = 1 << 10
	// minSendPause and maxSendPause bound the pause of a write that waits for acknowledgements. The kernel has no event
	// for them, so the write polls.
	minSendPause = 100 * time.Microsecond
	maxSendPause = 200 * time.Millisecond
)

// sendBudget limits the memory that the kernel holds in the send buffers of a port's connections.
//
// Half of that memory is a pool, from which any connection may take. The other half is divided equally among the
// port's slots, so that a connection can still send when clients that have gone hold the whole pool. For example, with
// 16 MiB and 800 slots:
//
//	the pool has room    a write continues at once
//	the pool is full     a write waits until its own connection holds less than 10 KiB
//
// Asking the kernel before each write would be slow. The budget therefore assumes that all written bytes are still in
// the kernel, and measures only when that assumption fills the pool.
type sendBudget struct {
	poolBytes  int64
	shareBytes int
	// measure returns the memory in all send buffers.
	measure func() int64
	// assumed is the last measurement, plus the bytes that have been written since.
	assumed atomic.Int64
	mu      struct {
		sync.Mutex
		nextMeasurement time.Time
	}
}

func newSendBudget(bytes int64, slots int, measure func() int64) *sendBudget {
	return &sendBudget{poolBytes: bytes / 2, shareBytes: int(bytes / 2 / int64(slots)), measure: measure}
}

// isFull reports whether the pool is full, or may be.
func (b *sendBudget) isFull() bool { return b.assumed.Load() >= b.poolBytes }

// take takes the bytes of one write from the pool, and reports whether the pool had room.
func (b *sendBudget) take(bytes int) bool {
	if b.isFull() {
		b.measureIfDue()
		if b.isFull() {
			return false
		}
	}
	b.assumed.Add(int64(bytes + writeOverhead))
	return true
}

func (b *sendBudget) measureIfDue() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.isFull() || time.Now().Before(b.mu.nextMeasurement) {
		return
	}

	before := b.assumed.Load()
	measured := b.measure()
	b.assumed.Add(measured - before) // keeps what other connections have taken meanwhile
	if measured > b.poolBytes/2 {
		b.mu.nextMeasurement = time.Now().Add(remeasureAfter)
	}
}

// sender writes to one socket within a sendBudget.
type sender struct {
	socket  *net.TCPConn
	budget  *sendBudget
	writing atomic.Bool
}

// write is like the socket's Write, but calls must not overlap.
func (s *sender) write(b []byte) (written int, _ error) {
	s.writing.Store(true)
	defer s.writing.Store(false)

	for written < len(b) {
		allowed, err := s.await(min(len(b)-written, maxWriteBytes))
		if err != nil {
			return written, err
		}

		n, err := s.socket.Write(b[written : written+allowed])
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// await waits until the socket may write, and returns how many of the wanted bytes.
func (s *sender) await(wanted int) (int, error) {
	// A client may delay the acknowledgement of a single packet, so the share must hold several writes.
	part := s.budget.shareBytes / 3

	for pause := minSendPause; !s.budget.take(wanted); pause = min(pause*3/2, maxSendPause) {
		if held, _ := bufferBytes(s.socket); held+part <= s.budget.shareBytes {
			return min(wanted, part), nil
		}
		if _, err := s.socket.Write(nil); err != nil { // for example, the deadline has passed
			return 0, err
		}
		time.Sleep(pause)
	}
	return wanted, nil
}

// prepareClose makes Close drop the socket's data if it interrupts a write while the pool is full. The kernel would
// otherwise keep that data until userTimeout, where no measurement finds it.
func (s *sender) prepareClose() {
	if s.writing.Load() && s.budget.isFull() {
		_ = s.socket.SetLinger(0) // it fails only on a closed socket
	}
}
