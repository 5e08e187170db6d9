package etcdapi

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/metadata"

	"raftsman.dev/node/backup"
)

// TestThrottleKeepsRate simulates a snapshot of 8 MiB whose disk reads take one second in total. Its duration must
// depend only on the requested rate in bytes per second, so the disk time must not be added to the pauses.
func TestThrottleKeepsRate(t *testing.T) {
	for rate, want := range map[string]time.Duration{
		"1048576": 8 * time.Second,
		// A tiny rate is raised to minBytesPerSecond, which is 256 KiB/s.
		"1": 32 * time.Second,
		// A zero or invalid rate means no limit, so only the disk time remains.
		"0": time.Second,
		"x": time.Second,
	} {
		synctest.Test(t, func(t *testing.T) {
			pace := throttle(
				metadata.NewIncomingContext(t.Context(), metadata.Pairs(backup.MetadataBytesPerSecond, rate)))
			began := time.Now()
			for range 1024 {
				<-time.After(time.Second / 1024)
				if err := pace(8 << 10); err != nil {
					t.Fatal(err)
				}
			}

			// The throttle may be ahead by minPause, or behind by maxBurst.
			if took := time.Since(began); (took - want).Abs() > minPause+maxBurst {
				t.Errorf("8 MiB at rate %q took %v, want %v", rate, took, want)
			}
		})
	}
}
