//go:build linux

package torture

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"raftsman.dev/api/admin"
	"raftsman.dev/hack/e2e/lib/load"
)

// storeDamaged damages the store of one stopped member after the other, in every possible way, and then of two at once.
// Their logs no longer contain all entries, so that only a snapshot of a peer can rebuild a store. The group must serve
// requests meanwhile, and all states must be equal in the end.
func storeDamaged(t *testing.T) {
	rng := seeded(t)
	g := newGroup(t, "--snapshot-catchup-entries=200")
	g.start(g.members...)
	g.ready(g.members...)
	g.putKeys("large", 100, 10_000)
	g.cutLogs(0)
	r := g.load()
	for i, kind := range storeDamages {
		m := g.members[i%size]
		r.more(50)
		g.kill(m)
		m.damageStore(kind.name, kind.do, rng)
		g.start(m)
		g.rebuilt(m)
	}
	one := r.stop()
	r.steady(one, serveWithin)
	g.equal()

	g.cutLogs(1)
	r = g.load()
	two := g.shuffled(rng)[:2]
	kinds := rng.Perm(len(storeDamages))
	g.kill(two...)
	for i, m := range two {
		kind := storeDamages[kinds[i]]
		m.damageStore(kind.name, kind.do, rng)
	}
	g.start(two...)
	r.more(50)
	g.rebuilt(two...)
	both := r.stop()
	g.equal()
	say("torture: store damaged on one in %d ways, and on two at once: "+
		"%d writes acknowledged, largest gap %v on one and %v on two",
		len(storeDamages), one.Writes+both.Writes, one.Gap, both.Gap)
}

func (m *member) damageStore(name string, do func(string, *rand.Rand) error, rng *rand.Rand) {
	m.g.t.Helper()
	if err := do(filepath.Join(m.Dir, "member", "store"), rng); err != nil {
		m.g.t.Fatalf("damage the store of %s (%s): %v", m.Name, name, err)
	}
	say("torture:   %s: %s", m.Name, name)
}

// cutLogs writes until every member has truncated the start of its log.
func (g *group) cutLogs(round int) {
	g.t.Helper()
	if err := load.Fill(g.t.Context(), g.endpoints(), fmt.Sprintf("fill/%d", round), 3000, 0); err != nil {
		g.t.Fatal(err)
	}
	for _, m := range g.members {
		g.until("the log of "+m.Name+" is truncated", func(ctx context.Context) error {
			s, err := m.status(ctx, admin.StatusOptions{})
			if err == nil && s.First <= 1 {
				err = fmt.Errorf("the first entry is %d", s.First)
			}
			return err
		})
	}
}

// maxRestarts is how often a process may stop because of a damaged store before the store is rebuilt.
const maxRestarts = 3

// rebuilt waits until the given members have installed a snapshot and are ready. It restarts a process that exits
// because of damage, as Kubernetes does. The status requests include the hash of the state, so that the member reads
// its whole store.
func (g *group) rebuilt(members ...*member) {
	g.t.Helper()
	for _, m := range members {
		restarts := 0
		g.until("the store of "+m.Name+" is rebuilt", func(ctx context.Context) error {
			if state, gone := m.Crashed(); gone {
				restarts++
				if restarts > maxRestarts {
					g.t.Fatalf("%s has stopped %d times (%s): %s", m.Name, restarts, state, lastLine(m.Tail(4000)))
				}
				m.ExpectExit()
				g.start(m)
			}

			s, err := m.status(ctx, admin.StatusOptions{Hash: true, Quorum: true})
			if err == nil && (s.Snapshots == 0 || !s.Ready || !s.Quorate) {
				err = fmt.Errorf("state=%s problem=%q snapshots=%d ready=%v", s.State, s.Problem, s.Snapshots, s.Ready)
			}
			return err
		})
	}
}
