//go:build linux

package torture

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"raftsman.dev/api/admin"
	"raftsman.dev/hack/e2e/lib/load"
)

// powerCuts repeatedly cuts the power of all members under load.
func powerCuts(t *testing.T) {
	rng := seeded(t)
	newVolumeGroup(t, rng, size).cutRepeatedly(rng)
}

// powerCutsWithArchive cuts the power of the archive's volume too. In the end, the archive must restore exactly the
// state of the cluster, even if the power fails as soon as the leader has reported that state as archived.
func powerCutsWithArchive(t *testing.T) {
	rng := seeded(t)
	dir := t.TempDir()
	location := filepath.Join(dir, "archive")
	g := newVolumeGroup(t, rng, size, dir)
	g.flags = slices.Concat(g.flags, []string{"--archive=" + location, "--archive-interval=1s"})
	g.cutRepeatedly(rng)

	g.putKeys("last", 1, 10)
	want := g.keys()
	g.until("the archive has all writes", func(ctx context.Context) error {
		s, err := g.leading().status(ctx, admin.StatusOptions{})
		if err == nil && (s.Archive == nil || s.Archive.NeedsBackup || s.Archive.Revision < s.Revision) {
			err = fmt.Errorf("revision %d, archive %+v", s.Revision, s.Archive)
		}
		return err
	})
	g.cyclePower()

	g.command("backup", "verify", "--from="+location)
	if got := restoredKeys(t, location); !maps.Equal(got, want) {
		t.Errorf("the %d keys of the archive differ from the %d keys of the cluster", len(got), len(want))
	}
}

// cutRepeatedly starts the group, cuts its power under a recorded load and during starts, and checks the history.
func (g *volumeGroup) cutRepeatedly(rng *rand.Rand) {
	g.flags = slices.Concat(g.flags, []string{"--snapshot-catchup-entries=200"})
	g.startAll()
	r := g.load()
	stopChurn := g.churn()
	defer stopChurn()

	for cycle := range *asked.cycles {
		if duringStart := cycle > 0 && rng.IntN(4) == 0; !duringStart {
			g.ready(g.members...)
			r.more(1 + rng.IntN(20))
			g.pause(upTo(rng, 500*time.Millisecond))
		}

		g.scheduleCut(rng)
		g.awaitCut()
		g.cyclePower()
		g.requireNoRepairs()
		if g.t.Failed() {
			g.t.Fatalf("in cycle %d", cycle)
		}
		g.start(g.members...)
	}

	g.ready(g.members...)
	stopChurn()
	r.more(50)
	figures := r.stop()
	g.equal()
	g.requireNoRepairs()

	faults := g.faults()
	say("torture: %d power cuts lost %d unflushed sectors and kept %d: %d writes acknowledged, %d outcomes unknown",
		*asked.cycles, faults.LostSectors, faults.KeptSectors, figures.Writes, figures.Unknown)
}

// scheduleCut makes the power fail just before a flush, when a disk has the most to lose.
func (g *volumeGroup) scheduleCut(rng *rand.Rand) {
	const memberFlushes, archiveFlushes = 30, 6 // to reach far into a start, and through an upload

	// The archive flushes so rarely that a member would almost always come first.
	if hasArchive := len(g.volumes) > size; hasArchive && rng.IntN(2) == 0 {
		g.must(g.volumes[size].CutPower(1 + rng.IntN(archiveFlushes)))
		return
	}

	flush := 1 + rng.IntN(memberFlushes)
	for _, v := range g.volumes {
		g.must(v.CutPower(flush + rng.IntN(3)))
	}
}

// awaitCut waits until a volume has lost its power.
func (g *volumeGroup) awaitCut() {
	g.t.Helper()
	g.until("the power fails", func(context.Context) error {
		if !g.faults().PowerCut {
			return errors.New("too few flushes")
		}
		return nil
	})
}

// churn overwrites large values and compacts the history until stop is called. The recorded load alone is too small to
// make the store flush and compact, and to make the log switch segments.
func (g *group) churn() (stop func()) {
	const (
		keys       = 50
		valueBytes = 100 << 10
		interval   = 20 * time.Millisecond
	)

	c := g.dialEagerly()
	ctx, cancel := context.WithCancel(g.t.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			response, err := c.Put(ctx, numberedKey("churn", i%keys), randomValue(valueBytes))
			if err == nil && i%keys == 0 {
				_, _ = c.Compact(ctx, response.Header.Revision) // the faults make requests fail
			}
			pause(ctx, interval)
		}
	})

	return func() {
		cancel()
		writer.Wait()
	}
}

// dialEagerly returns a client that reconnects without gRPC's backoff, which is longer than the time between two cuts.
func (g *group) dialEagerly() *clientv3.Client {
	const delay = 100 * time.Millisecond

	c, err := load.Dial(g.endpoints(), grpc.WithConnectParams(grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: delay, Multiplier: 1, MaxDelay: delay},
		MinConnectTimeout: time.Second,
	}))
	g.must(err)
	g.t.Cleanup(func() { _ = c.Close() })
	return c
}

// requireNoRepairs fails the test if a member has found damage. A repair from the peers would otherwise hide it.
func (g *group) requireNoRepairs() {
	g.t.Helper()
	for _, m := range g.members {
		for line := range strings.Lines(m.Tail(1 << 16)) {
			if strings.Contains(line, "damaged") || strings.Contains(line, "lost on disk") {
				g.t.Fatalf("%s has found damage: %s", m.Name, line)
			}
		}
	}
}

// powerCutsInRestore cuts the power at each flush while a member exchanges its data for the standby of an in-place
// restore. The next start must have the restored state, and a rollback must still find the old state.
func powerCutsInRestore(t *testing.T) {
	g := newVolumeGroup(t, seeded(t), 1)
	m := g.members[0]
	location := t.TempDir()
	g.startAll()
	g.putKeys("before", 20, 1000)
	g.command("backup", "create", "--to="+location, "--endpoints="+g.endpoints()[0])
	backedUp := m.awaitQuorum()
	g.putKeys("after", 20, 1000)
	want := g.keys()

	startAbandoning := func(cluster string) {
		g.flags = slices.Concat(quickElections, []string{
			"--managed",
			"--initial-cluster=",
			"--abandoned-clusters=" + cluster,
		})
		g.start(m)
	}

	interrupted := 0
	for flush, exchanged := 1, false; !exchanged; flush++ {
		m.Stop()
		restoredID := fmt.Sprintf("%016x", flush)
		standby := filepath.Join(m.Dir, admin.StandbyName(backedUp.ClusterID, restoredID))
		m.restore(location, standby, "--managed", "--keep-revision", "--cluster-id="+restoredID)

		g.must(g.volumes[0].CutPower(flush))
		startAbandoning(backedUp.ClusterID)
		g.awaitCut()
		g.cyclePower()
		if m.isExchanging() {
			interrupted++
		} else {
			exchanged = interrupted > 0
		}

		startAbandoning(backedUp.ClusterID)
		if s := m.awaitQuorum(); s.ClusterID != restoredID || s.Revision != backedUp.Revision {
			t.Fatalf("cut at flush %d: the member has revision %d of cluster %s, want revision %d of %s",
				flush, s.Revision, s.ClusterID, backedUp.Revision, restoredID)
		}

		g.cyclePower()
		startAbandoning(restoredID)
		g.ready(m)
		if got := g.keys(); !maps.Equal(got, want) {
			t.Fatalf("cut at flush %d: the %d keys after the rollback differ from the %d old keys",
				flush, len(got), len(want))
		}
		g.requireNoRepairs()
	}

	say("torture: %d power cuts left the exchange of an in-place restore half done", interrupted)
}

// isExchanging reports whether the data directory is in the middle of the exchange for a standby.
func (m *member) isExchanging() bool {
	return slices.ContainsFunc([]string{"chosen", "entering"}, func(step string) bool {
		_, err := os.Stat(filepath.Join(m.Dir, admin.StandbyPrefix+step))
		return err == nil
	})
}
