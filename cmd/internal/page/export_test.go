package page

import (
	"context"
	"time"
)

// FirstView asks a source and its members once, and returns what the page shows then.
func FirstView(ctx context.Context, source Source) *view {
	m := newMonitor(Config{Source: source})
	m.poll(ctx)
	return newView(m.seen, false, time.Now())
}
