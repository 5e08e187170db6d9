package etcdapi

import (
	"context"
	"strconv"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc/metadata"

	"raftsman.dev/node/backup"
	"raftsman.dev/node/replication/wait"
)

const (
	// minBytesPerSecond is the lowest rate of a snapshot, whose view keeps old data on the disk.
	minBytesPerSecond = 256 << 10
	// A throttled snapshot pauses when it is minPause ahead of its rate. Each pause costs a wake-up: with 2 ms, those
	// took a third of the snapshot's CPU time. After a delay it catches up by at most maxBurst.
	minPause = 20 * time.Millisecond
	maxBurst = 10 * time.Millisecond
)

// throttle returns the pace of a snapshot: a function that counts bytes, pauses to keep the rate in the request's
// metadata, if any, and returns the error of ctx.
func throttle(ctx context.Context) func(bytes int) error {
	var perSecond int64
	for _, text := range metadata.ValueFromIncomingContext(ctx, backup.MetadataBytesPerSecond) {
		perSecond, _ = strconv.ParseInt(text, 10, 64) // 0 if it is invalid
	}

	if perSecond <= 0 {
		return func(int) error { return ctx.Err() }
	}

	limit := float64(max(perSecond, minBytesPerSecond))
	burst := int(limit * maxBurst.Seconds())
	limiter := rate.NewLimiter(rate.Limit(limit), burst)

	return func(bytes int) error {
		now := time.Now()
		var ahead time.Duration
		for ; bytes > 0; bytes -= burst { // the limiter rejects larger reservations
			ahead = limiter.ReserveN(now, min(bytes, burst)).DelayFrom(now)
		}

		if ahead < minPause {
			return ctx.Err()
		}
		return wait.Sleep(ctx, ahead)
	}
}
