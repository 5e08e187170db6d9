package logging

import (
	"sync/atomic"

	"github.com/go-logr/logr"
	"golang.org/x/time/rate"
)

// The rate of one kind of log lines that clients can cause.
const (
	linesPerSecond = 1
	BurstLines     = 20
)

// Limit bounds the rate of one kind of log lines. It is safe for concurrent use.
type Limit struct {
	limiter *rate.Limiter
	omitted atomic.Uint64
}

// NewLimit returns a limit of one line a second, after a burst.
func NewLimit() *Limit { return &Limit{limiter: rate.NewLimiter(linesPerSecond, BurstLines)} }

// Allow reports whether a line may be logged now. If so, omitted is the number of lines since the last allowed one.
func (l *Limit) Allow() (omitted uint64, allowed bool) {
	if !l.limiter.Allow() {
		l.omitted.Add(1)
		return 0, false
	}
	return l.omitted.Swap(0), true
}

// Next returns the logger for one line. It discards the line if Allow refuses it, and otherwise adds the key "omitted"
// if lines were left out.
func (l *Limit) Next(log logr.Logger) logr.Logger {
	omitted, allowed := l.Allow()
	switch {
	case !allowed:
		return logr.Discard()
	case omitted > 0:
		return log.WithValues("omitted", omitted)
	}
	return log
}
