package logging

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-logr/logr"
)

// TestFaultBeginsRemindsAndEnds reports a fault every second for 40 s. It must be logged when it begins, once more
// after 30 s, when its message changes, and when it ends. Clearing a fault that is not present logs nothing.
func TestFaultBeginsRemindsAndEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		withoutTime := func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey {
				return slog.Attr{}
			}
			return a
		}
		var lines strings.Builder
		handler := slog.NewTextHandler(&lines, &slog.HandlerOptions{ReplaceAttr: withoutTime})
		log := logr.FromSlogHandler(handler).WithValues("name", "a")

		var f Fault
		f.Clear(log, "well")
		tick := time.Tick(time.Second)
		for range 40 {
			f.Report(log, "slow", "peer", "b")
			<-tick
		}
		f.Report(log, "down")
		f.Clear(log, "well")
		f.Clear(log, "well")

		want := `level=WARN msg=slow name=a peer=b
level=WARN msg=slow name=a peer=b duration=30s
level=WARN msg=down name=a duration=40s
level=INFO msg=well name=a duration=40s
`
		if lines.String() != want {
			t.Errorf("log output:\n%swant:\n%s", lines.String(), want)
		}
	})
}

func TestWarnWithoutSink(*testing.T) { Warn(logr.Discard(), "does not panic") }
