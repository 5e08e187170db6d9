package etcdapi

import (
	"context"
	"strconv"
	"time"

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
	var rate int64
	for _, text := range metadata.ValueFromIncomingContext(ctx, backup.MetadataBytesPerSecond) {
		rate, _ = strconv.ParseInt(text, 10, 64) // 0 if it is invalid
	}

	if rate <= 0 {
		return func(int) error { return ctx.Err() }
	}

	due := time.Now()
	return func(bytes int) error {
		due = due.Add(time.Duration(bytes) * time.Second / time.Duration(max(rate, minBytesPerSecond)))
		ahead := time.Until(due)
		switch {
		case ahead < -maxBurst:
			due = time.Now().Add(-maxBurst)
		case ahead >= minPause:
			return wait.Sleep(ctx, ahead)
		}
		return ctx.Err()
	}
}
