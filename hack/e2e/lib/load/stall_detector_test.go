package load

import (
	"slices"
	"strings"
	"testing"
	"time"

	"raftsman.dev/hack/e2e/lib/history"
)

func TestStallDetector(t *testing.T) {
	const ms = time.Millisecond
	var m stallDetector
	for _, at := range []time.Duration{10, 20, 35, 150, 160, 500, 510} {
		m.tick(at * ms)
	}
	if want := []history.Gap{{From: 160 * ms, To: 500 * ms}}; !slices.Equal(m.stalls, want) {
		t.Errorf("stalls: %v, want %v", m.stalls, want)
	}
}

// TestRetryFor: without a member, every operation is retried until RetryFor is over, each time with another value, and
// only the last attempt has GaveUp set.
func TestRetryFor(t *testing.T) {
	endpoint, stop := member(t)
	stop()
	p := plan(endpoint)
	p.Writers = 1
	p.Readers = 0
	p.Timeout = 50 * time.Millisecond
	p.RetryFor = 300 * time.Millisecond
	r, err := Start(p)
	if err != nil {
		t.Fatal(err)
	}

	until(t, "some attempts have failed", func() bool { return r.Stats().Unknown >= 8 })
	r.cancel()
	r.wg.Wait()
	if err := Disconnect(r.clients); err != nil {
		t.Fatal(err)
	}

	values, gaveUp := map[string]bool{}, 0
	for _, o := range r.mu.history {
		if values[o.Value] {
			t.Errorf("%q was written twice", o.Value)
		}

		values[o.Value] = true
		if !o.GaveUp {
			continue
		}

		gaveUp++
		spent := o.End - o.Began()
		if spent < p.RetryFor-pause || spent > p.RetryFor+time.Second || !strings.Contains(o.Value[2:], ".") {
			t.Errorf("gave up after %v, with %q", spent, o.Value)
		}
	}

	if gaveUp == 0 || gaveUp == len(values) {
		t.Errorf("of %d attempts %d were the last", len(values), gaveUp)
	}
}
