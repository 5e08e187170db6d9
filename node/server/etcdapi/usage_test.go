package etcdapi

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestScanWorksAQuarterOfTheTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		reports := 0
		pace := scanPace(ctx, func(int64) error {
			reports++
			return nil
		})
		step := func(work time.Duration) error {
			<-time.After(work)
			return pace()
		}

		began := time.Now()
		for range 1000 {
			if err := step(time.Millisecond); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); took != 4*time.Second || reports != 4 {
			t.Errorf("one second of work took %v with %d reports, want 4s with 4", took, reports)
		}

		cancel()
		if err := step(scanSlice); !errors.Is(err, context.Canceled) {
			t.Errorf("the scan continues after its client has left: %v", err)
		}
	})
}
