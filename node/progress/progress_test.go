package progress

import (
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// advance moves the simulated clock forward, and waits for the timers that are due.
func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// output collects a Reporter's output. It needs a lock, because the Reporter prints from timers.
type output struct {
	mu   sync.Mutex
	text strings.Builder
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(p)
}

// wantOutput checks the lines that were printed since the last call.
func wantOutput(t *testing.T, out *output, want ...string) {
	t.Helper()
	out.mu.Lock()
	defer out.mu.Unlock()

	if got, want := out.text.String(), strings.Join(append(want, ""), "\n"); got != want {
		t.Errorf("output:\n%swant:\n%s", got, want)
	}
	out.text.Reset()
}

// A line is printed every five seconds, even if the step has stalled.
func TestPrintsLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out output
		r := New(&out)
		m := r.Bytes("downloading", 40<<20)

		// Nothing is printed in the first 4.99 s, during which 10 MiB arrive.
		for range 10 {
			_, _ = m.Write(make([]byte, 1<<20))
			advance(499 * time.Millisecond)
		}
		wantOutput(t, &out)

		// The first line appears at 5 s.
		advance(10 * time.Millisecond)
		r.Printf("note %d", 1)
		wantOutput(t, &out, "downloading: 25% 10.0 MiB of 40.0 MiB, 2.0 MiB/s, 15s left", "note 1")

		// The download stalls, so the rate falls and the remaining time grows.
		advance(15 * time.Second)
		wantOutput(t, &out,
			"downloading: 25% 10.0 MiB of 40.0 MiB, 1.0 MiB/s, 30s left",
			"downloading: 25% 10.0 MiB of 40.0 MiB, 682.7 KiB/s, 45s left",
			"downloading: 25% 10.0 MiB of 40.0 MiB, 512.0 KiB/s, 1m0s left",
		)

		// The summary is printed once, and nothing follows it.
		m.Done()
		m.Done()
		advance(time.Minute)
		wantOutput(t, &out, "downloading: 10.0 MiB in 20s, 512.0 KiB/s")
	})
}

// A total that is unknown or exceeded is omitted, and so is the remaining time before any work is done.
func TestOmitsWhatIsUnknown(t *testing.T) {
	for _, test := range []struct {
		total, done int64
		want        string
	}{
		{total: 0, done: 5, want: "loading: 5 keys, 1.0/s"},
		{total: 100, done: 500, want: "loading: 500 keys, 100/s"},
		{total: 100, done: 0, want: "loading: 0% 0 of 100 keys, 0.0/s"},
		{total: 1e12, done: 1, want: "loading: 0% 1 of 1000000000000 keys, 0.2/s"},
		{total: 100, done: 50, want: "loading: 50% 50 of 100 keys, 10/s, 5s left"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var out output
			m := New(&out).Count("loading", "keys", test.total)
			defer m.Done()

			m.Add(test.done)
			advance(5 * time.Second)
			wantOutput(t, &out, test.want)
		})
	}
}

func TestNilReporterDoesNothing(t *testing.T) {
	var r *Reporter
	r.Printf("nothing")

	m := r.Bytes("copying", 3)
	defer m.Done()
	if n, err := io.WriteString(m, "abc"); n != 3 || err != nil {
		t.Errorf("Write = %d, %v, want 3, nil", n, err)
	}
}
