//go:build linux

package torture

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"raftsman.dev/hack/e2e/lib/members"
)

// The bulk load, and the largest log that it may cause while all members are healthy.
const (
	bulkValueBytes = 500_000
	bulkValues     = 6000
	bulkWriters    = 4
	bulkLogBytes   = 1 << 30
)

// A follower is absent for a minute, and misses 600 MB. That is more than twice the log of a healthy cluster.
const (
	absence          = time.Minute
	absenceValues    = 1200
	ordinaryLogBytes = 400 << 20 // a follower's five segments and the spare one
)

// bulkLoad loads 3 GB into small members, whose logs must stay small. Then a follower is down for a minute, and the
// other two members are killed and start with the large log that they have kept for it. The follower must catch up
// without a snapshot, whichever of them leads, and all logs must shrink again.
func bulkLoad(t *testing.T) {
	g := newGroup(t)
	for _, m := range g.members {
		m.limitMemory(smallMemory)
	}
	g.startAll()

	began := time.Now()
	largest := g.putBulk("bulk", bulkValues, 0)
	say("torture: bulk load: %d MB in %v, with a log of at most %d MiB",
		bulkValues*bulkValueBytes/1_000_000, time.Since(began).Round(time.Second), largest>>20)
	if largest >= bulkLogBytes {
		t.Errorf("the largest log had %d MiB, want less than %d MiB", largest>>20, bulkLogBytes>>20)
	}

	leader := g.leading()
	absent := g.others(leader)[0]
	successor := g.others(leader)[1]
	g.kill(absent)
	largest = g.putBulk("missed", absenceValues, absence/absenceValues)

	g.kill(leader, successor)
	began = time.Now()
	g.start(leader, successor)
	g.ready(leader, successor)
	say("torture: bulk load: a log of %d MiB for the absent member; the others restarted with it in %v",
		largest>>20, time.Since(began).Round(100*time.Millisecond))

	g.lead(successor)
	g.start(absent)
	members.Wait{Limit: 3 * time.Minute}.Require(t, "the logs have their ordinary size", func(context.Context) error {
		if bytes := g.largestLog(); bytes > ordinaryLogBytes {
			return fmt.Errorf("the largest log has %d MiB, want at most %d MiB", bytes>>20, ordinaryLogBytes>>20)
		}
		return nil
	})
	g.ready(absent)

	received, err := members.Metrics(t.Context(), absent.Metrics, "raftsman_snapshot_received_bytes_total")
	g.must(err)
	if received[0] != 0 {
		t.Errorf("%s received %.0f bytes of snapshots, want none", absent.Name, received[0])
	}
}

// putBulk writes incompressible values to new keys, one in each interval, or as fast as possible if interval is 0. It
// returns the size of the largest log that a member has had meanwhile, in bytes.
func (g *group) putBulk(prefix string, values int, interval time.Duration) (largestLog int64) {
	g.t.Helper()
	c := g.dial()
	value := randomValue(bulkValueBytes)
	began := time.Now()

	writers, ctx := errgroup.WithContext(g.t.Context())
	writers.SetLimit(bulkWriters)
	for i := 0; i < values && ctx.Err() == nil; i++ {
		pause(ctx, time.Until(began.Add(time.Duration(i)*interval)))
		writers.Go(func() error {
			return members.Wait{Limit: waitLimit}.Until(ctx, func(ctx context.Context) error {
				_, err := c.Put(ctx, numberedKey(prefix, i), value)
				return err
			})
		})

		largestLog = max(largestLog, g.largestLog())
		if (i+1)%1000 == 0 {
			say("torture:   %d of %d values", i+1, values)
		}
	}

	g.must(writers.Wait())
	return largestLog
}

// largestLog returns the disk space of the largest log of any member, in bytes.
func (g *group) largestLog() (bytes int64) {
	for _, m := range g.members {
		bytes = max(bytes, int64(members.Allocated(filepath.Join(m.Dir, "member", "log"))))
	}
	return bytes
}
