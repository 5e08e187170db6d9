package etcdapi

import (
	"sync/atomic"

	"golang.org/x/time/rate"
)

// The rate of one kind of log lines that clients can cause.
const (
	linesPerSecond = 1
	burstLines     = 20
)

// logLimit bounds the rate of one kind of log lines. It is safe for concurrent use.
type logLimit struct {
	limiter *rate.Limiter
	omitted atomic.Uint64
}

func newLogLimit() *logLimit { return &logLimit{limiter: rate.NewLimiter(linesPerSecond, burstLines)} }

// allow reports whether a line may be logged now. If so, omitted is the number of lines since the last allowed one.
func (l *logLimit) allow() (omitted uint64, allowed bool) {
	if !l.limiter.Allow() {
		l.omitted.Add(1)
		return 0, false
	}
	return l.omitted.Swap(0), true
}
