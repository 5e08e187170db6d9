package etcdapi

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/metadata"

	"raftsman.dev/node/backup"
)

// TestThrottleKeepsRate checks that the duration of a throttled snapshot depends only on its size, even if each read
// also waits for the disk. A tiny rate is raised to the minimum, and a zero or invalid rate means no limit.
func TestThrottleKeepsRate(t *testing.T) {
	for rate, want := range map[string]time.Duration{
		"1048576": 8 * time.Second,
		"1":       32 * time.Second,
		"0":       time.Second,
		"x":       time.Second,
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

			if took := time.Since(began); (took - want).Abs() > minPause+maxBurst {
				t.Errorf("8 MiB at rate %q took %v, want %v", rate, took, want)
			}
		})
	}
}
