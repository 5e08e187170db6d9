package page

import (
	"context"
	"time"
)

// FirstView polls the source and its members once, and returns the resulting view.
func FirstView(ctx context.Context, source Source) *view {
	m := newMonitor(Config{Source: source})
	m.poll(ctx)
	return newView(m.seen, false, time.Now())
}
