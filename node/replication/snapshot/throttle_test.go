package snapshot

import (
	"math/rand/v2"
	"testing"
	"time"
)

// The throttle lets through no more than the rate plus one burst, and not much less than the rate.
func TestThrottle(t *testing.T) {
	start := time.Unix(1000, 0)
	now := start
	const rate = 1 << 20
	throttle := NewThrottle(rate, func() time.Time { return now })
	rng := rand.New(rand.NewPCG(4, 4))
	passed := 0

	for range 2000 {
		n := 1 + rng.IntN(200_000)
		wait := throttle.Take(n)
		now = now.Add(wait)
		passed += n

		// Take returns the wait for the earlier bytes, so the newest n bytes are not paid for yet. 16 allows for
		// rounding.
		most := rate*(now.Sub(start)+burst).Seconds() + float64(n) + 16
		if float64(passed) > most {
			t.Fatalf("%d bytes passed in %v, want at most %.0f", passed, now.Sub(start), most)
		}
	}

	if least := rate * (now.Sub(start) - time.Second).Seconds(); float64(passed) < least {
		t.Fatalf("%d bytes passed in %v, want at least %.0f", passed, now.Sub(start), least)
	}

	// A pause allows no more than one burst. Of ten parts of 100 ms each, the last waits for the nine before it.
	now = now.Add(time.Hour)
	waited := time.Duration(0)
	for range 10 {
		wait := throttle.Take(rate / 10)
		waited, now = waited+wait, now.Add(wait)
	}

	if want := 900*time.Millisecond - burst; waited < want-time.Millisecond || waited > want+time.Millisecond {
		t.Fatalf("the bytes of one second took %v after a pause, want %v", waited, want)
	}
}

func TestThrottleWithoutLimit(t *testing.T) {
	throttle := NewThrottle(0, time.Now)
	for range 3 {
		if wait := throttle.Take(MaxChunk); wait != 0 {
			t.Fatalf("Take = %v, want no wait", wait)
		}
	}
}
