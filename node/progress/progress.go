package progress

import (
	"io"
	"log"
	"sync"
	"sync/atomic"
	"time"
)

const lineInterval = 5 * time.Second

// Reporter prints messages and the progress of meters. A nil Reporter prints nothing. A Reporter is safe for concurrent
// use, and ignores write errors.
type Reporter struct{ lines *log.Logger }

// New returns a Reporter that writes each line to out with a single call.
func New(out io.Writer) *Reporter { return &Reporter{lines: log.New(out, "", 0)} }

// Printf prints one line. It adds a newline if the text does not end with one.
func (r *Reporter) Printf(format string, args ...any) {
	if r != nil {
		r.lines.Printf(format, args...)
	}
}

// Bytes starts a meter that counts bytes. label describes the step, such as "downloading". total may be an estimate, or
// 0 if it is unknown. The caller must call Done.
func (r *Reporter) Bytes(label string, total int64) *Meter { return r.Count(label, unitBytes, total) }

// Count is like Bytes for another unit, which must be a plural such as "revisions".
func (r *Reporter) Count(label, unit string, total int64) *Meter {
	if r == nil {
		return nil
	}
	m := &Meter{
		reporter: r,
		label:    label,
		unit:     unit,
		total:    total,
		began:    time.Now(),
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.timer = time.AfterFunc(lineInterval, m.tick)
	return m
}

// Meter tracks the progress of one step. A nil Meter does nothing. A Meter is safe for concurrent use.
type Meter struct {
	reporter *Reporter
	label    string
	unit     string
	total    int64 // 0 if it is unknown
	began    time.Time
	done     atomic.Int64

	mu struct {
		sync.Mutex
		timer *time.Timer // calls tick; nil after Done
	}
}

// tick prints the current progress. It runs on a timer rather than in Add, so that a stalled operation is shown too.
func (m *Meter) tick() {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.mu.timer != nil {
		m.reporter.Printf("%s: %s", m.label, m.describeProgress())
		m.mu.timer.Reset(lineInterval)
	}
}

// Add counts n units as done. It takes no lock.
func (m *Meter) Add(n int64) {
	if m != nil {
		m.done.Add(n)
	}
}

// Write counts the bytes of p as done. It never fails.
func (m *Meter) Write(p []byte) (int, error) {
	m.Add(int64(len(p)))
	return len(p), nil
}

// Done ends the step, whether it succeeded or failed, and prints the amount of work and the elapsed time. Further calls
// do nothing.
func (m *Meter) Done() {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.mu.timer != nil {
		m.mu.timer.Stop()
		m.mu.timer = nil
		m.reporter.Printf("%s: %s", m.label, m.describeResult())
	}
}
