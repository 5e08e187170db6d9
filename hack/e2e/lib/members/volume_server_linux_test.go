package members

import (
	"testing"
	"time"
)

// TestVolumeQueue: reads and writes share the budgets, the scarcer budget decides, and latencies overlap.
func TestVolumeQueue(t *testing.T) {
	const pairs = 250
	limited := Speed{Operations: 500, Bytes: 1e6, Latency: 2 * time.Millisecond}

	for _, c := range []struct {
		speed Speed
		bytes float64
		want  time.Duration
	}{
		{Speed{}, 4000, 0},
		{Speed{Latency: time.Millisecond}, 4000, time.Millisecond},
		{limited, 1000, time.Second - budgetBurst + limited.Latency},
		{limited, 4000, 2*time.Second - budgetBurst + limited.Latency},
	} {
		q := volumeQueue{speed: c.speed}
		now := time.Now()

		var end time.Time
		for range pairs {
			q.admit(IO{Reads: 1, ReadBytes: c.bytes}, now)
			end = q.admit(IO{Writes: 1, WrittenBytes: c.bytes}, now)
		}

		if got := end.Sub(now); got != c.want {
			t.Errorf("%+v: the last operation ends after %v", c, got)
		}
		if got := q.exchange(nil); got != (IO{pairs, pairs * c.bytes, pairs, pairs * c.bytes}) {
			t.Errorf("%+v: the counts are %+v", c, got)
		}
	}
}
