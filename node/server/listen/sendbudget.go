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
	// minSendPause and maxSendPause bound the pause of a write that waits for acknowledgements.
	minSendPause = 100 * time.Microsecond
	maxSendPause = 200 * time.Millisecond
)

// sendBudget limits the memory that the kernel holds in the send buffers of a port's connections.
//
// The memory has three parts, so that clients that have gone, or that are behind a slow link, cannot take all of it. A
// write uses the first part that admits it. For example, with 16 MiB and 880 slots:
//
//	part     admits                                                            while
//	common   any write                                                         all buffers hold less than 4 MiB
//	prompt   what TCP can send at once to a client that has just acknowledged  all buffers hold less than 10 MiB
//	share    a small write                                                     its own buffer holds less than 7 KiB
//
// Asking the kernel before each write would be slow. The budget therefore assumes that all written bytes are still in
// the kernel, and measures only when that assumption fills the common part.
type sendBudget struct {
	// commonLimit and promptLimit are the totals up to which these parts admit a write.
	commonLimit, promptLimit int64
	shareBytes               int
	// measure returns the memory in all send buffers.
	measure func() int64
	// assumed is the last measurement, plus the bytes that have been taken since.
	assumed atomic.Int64
	mu      struct {
		sync.Mutex
		nextMeasurement time.Time
	}
}

func newSendBudget(bytes int64, slots int, measure func() int64) *sendBudget {
	shares := bytes / 8 * 3
	return &sendBudget{
		commonLimit: bytes / 4,
		promptLimit: bytes - shares,
		shareBytes:  int(shares / int64(slots)),
		measure:     measure,
	}
}

// isShort reports whether the common part is full, or may be.
func (b *sendBudget) isShort() bool { return b.assumed.Load() >= b.commonLimit }

// take counts the bytes of one write, unless the buffers have reached the limit.
func (b *sendBudget) take(bytes int, limit int64) bool {
	if b.assumed.Load() >= limit {
		return false
	}
	b.assumed.Add(int64(bytes + writeOverhead))
	return true
}

func (b *sendBudget) measureIfDue() {
	if !b.isShort() {
		return
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.isShort() || time.Now().Before(b.mu.nextMeasurement) {
		return
	}

	before := b.assumed.Load()
	measured := b.measure()
	b.assumed.Add(measured - before) // keeps what other connections have taken meanwhile
	if measured > b.commonLimit/2 {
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
	for pause := minSendPause; ; pause = min(pause+pause/8, maxSendPause) {
		if allowed := s.admit(wanted); allowed > 0 {
			return allowed, nil
		}
		if _, err := s.socket.Write(nil); err != nil { // for example, the deadline has passed
			return 0, err
		}
		time.Sleep(pause) //nolint:forbidigo // the kernel has no event for an acknowledgement
	}
}

// admit returns how many of the wanted bytes the budget admits now.
func (s *sender) admit(wanted int) int {
	b := s.budget
	b.measureIfDue()
	if b.take(wanted, b.commonLimit) {
		return wanted
	}
	if prompt := min(wanted, promptBytes(s.socket)); prompt > 0 && b.take(prompt, b.promptLimit) {
		return prompt
	}

	// A client may delay the acknowledgement of a single packet, so the share must hold several writes.
	small := b.shareBytes / 3
	if held, _ := bufferBytes(s.socket); held+small <= b.shareBytes {
		return min(wanted, small)
	}
	return 0
}

// prepareClose makes Close drop the socket's data if it interrupts a write while memory is short. The kernel would
// otherwise keep that data until userTimeout, where no measurement finds it.
func (s *sender) prepareClose() {
	if s.writing.Load() && s.budget.isShort() {
		_ = s.socket.SetLinger(0) // it fails only on a closed socket
	}
}
