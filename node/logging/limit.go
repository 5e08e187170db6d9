package logging

import (
	"sync/atomic"

	"github.com/go-logr/logr"
	"golang.org/x/time/rate"
)

// The rate limit for each kind of log line that clients can trigger.
const (
	linesPerSecond = 1
	BurstLines     = 20
)

// Limit rate-limits one kind of log line. It is safe for concurrent use.
type Limit struct {
	limiter *rate.Limiter
	omitted atomic.Uint64
}

// NewLimit returns a Limit that allows a burst of BurstLines, and then one line per second.
func NewLimit() *Limit { return &Limit{limiter: rate.NewLimiter(linesPerSecond, BurstLines)} }

// Allow reports whether a line may be logged now. If so, omitted is the number of lines that were suppressed since the
// last allowed line.
func (l *Limit) Allow() (omitted uint64, allowed bool) {
	if !l.limiter.Allow() {
		l.omitted.Add(1)
		return 0, false
	}
	return l.omitted.Swap(0), true
}

// Next returns the logger to use for the next line. If the rate is exceeded, that logger discards the line. Otherwise
// it is log, with the additional key "omitted" if earlier lines were suppressed.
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
