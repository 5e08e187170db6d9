// Package retry repeats an operation until it succeeds.
package retry

import (
	"context"
	"fmt"
	"time"
)

// Until calls do, first at once and then at the given interval, until it returns no error or ctx ends. In the latter
// case it returns the last error of do together with the error of ctx.
func Until(ctx context.Context, interval time.Duration, do func() error) error {
	again := time.NewTicker(interval)
	defer again.Stop()
	for {
		err := do()
		if err == nil {
			return nil
		}
		select {
		case <-again.C:
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", err, ctx.Err())
		}
	}
}
