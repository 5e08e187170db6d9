package catalog_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	. "raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/nodetest/catalogtest"
)

const testQuietPeriod = 90 * time.Second

func claimant(f fixture) Claimant {
	return Claimant{Cluster: f.Cluster, Abandoned: f.Abandoned, QuietPeriod: testQuietPeriod, Contests: true}
}

// summarizeOwner returns the end of the owner's ID and its state, such as "c1 active".
func summarizeOwner(o format.Ownership) string {
	return fmt.Sprint(strings.TrimLeft(o.Cluster, "0"), " ", o.State)
}

// wantClaim claims the location for f's cluster, and checks the resulting owner.
func wantClaim(f fixture, want string) {
	f.T.Helper()
	if o, err := f.Claim(f.T.Context(), claimant(f)); summarizeOwner(o) != want || err != nil {
		f.T.Errorf("after the claim of %s, the owner is %q (error %v), want %q",
			f.Cluster, summarizeOwner(o), err, want)
	}
}

// newOwned returns the location of c1, which has recorded the state and has been silent for the given time.
func newOwned(t *testing.T, state format.OwnerState, silence time.Duration) fixture {
	f := catalogtest.New(t)
	f.AddBackup("a", "own", 10, silence)
	f.Record(state, silence)
	return f
}

func TestClaim(t *testing.T) {
	const (
		active      = format.OwnerActive
		hibernating = format.OwnerHibernating
		stopped     = format.OwnerStopped
	)
	nothing := func(*fixture) {}
	ranBeside := func(f *fixture) { f.AsGuest().AddBackup("x", "", 100, 2*day) }
	abandons := func(f *fixture) { f.Abandoned = []string{testCluster} }

	for name, test := range map[string]struct {
		state    format.OwnerState
		silence  time.Duration
		claimant func(*fixture)
		want     string
	}{
		"a lost owner is replaced":              {active, time.Hour, nothing, "c2 active"},
		"an owner that may be alive can object": {active, time.Second, nothing, "c2 claiming"},
		"a stopped owner is replaced at once":   {stopped, time.Second, nothing, "c2 active"},
		"a hibernating owner stays":             {hibernating, 400 * day, nothing, "c1 hibernating"},
		"a state of a later release protects":   {"following", day, nothing, "c1 following"},
		"an in-place restore does not wait":     {hibernating, time.Second, abandons, "c2 active"},
		"a guest does not inherit from a loss":  {active, day, ranBeside, "c1 active"},
		"a guest does not inherit from a stop":  {stopped, day, ranBeside, "c1 stopped"},
	} {
		t.Run(name, func(t *testing.T) {
			next := newOwned(t, test.state, test.silence).RestoredAs(otherCluster)
			test.claimant(&next)
			wantClaim(next, test.want)
		})
	}
}

// A claim becomes final only if the displaced owner stays silent. Otherwise the claimant becomes a guest.
func TestDisplacedOwner(t *testing.T) {
	start := func() (owner, next fixture) {
		owner = newOwned(t, format.OwnerActive, 10*time.Second)
		next = owner.RestoredAs(otherCluster).AsGuest()
		wantClaim(next, "c2 claiming")
		next.AddBackup("x", "", 100, time.Second)
		wantClaim(next, "c2 claiming")
		next.WantRoutes(map[Point]string{{}: "c2-1: x+0=100"})
		return owner, next
	}

	owner, next := start()
	wantClaim(owner, "c1 active")
	wantClaim(next, "c1 active")
	owner.WantRoutes(map[Point]string{{}: "c1-1: a+0=10"})

	// An owner that returns after the quiet period is replaced, even if the claimant has not noticed that yet.
	owner, _ = start()
	owner.Clock = func() time.Time { return time.Now().Add(testQuietPeriod) }
	wantClaim(owner, "c2 claiming")
	owner.AddDelta(11, 20)
	owner.WantRoutes(map[Point]string{{}: "several histories"})

	owner, next = start()
	next.AddBackup("y", "", 101, -testQuietPeriod)
	wantClaim(next, "c2 active")
	wantClaim(owner, "c2 active")
}

// A rehearsal beside a hibernating cluster is restored only on request, even though it began after the cluster's end.
func TestDefaultRestoreIgnoresAGuest(t *testing.T) {
	production := newOwned(t, format.OwnerHibernating, 2*day)
	rehearsal := production.RestoredAs(otherCluster).AsGuest()
	rehearsal.AddBackup("x", "own", 100, day)

	production.WantRoutes(map[Point]string{
		{}:                            "c1-1: a+0=10",
		{Cluster: testCluster}:        "c1-1: a+0=10",
		{Revision: 100}:               "does not have",
		{Cluster: otherCluster}:       "c2-1: x+0=100",
		{Branch: otherCluster + "-1"}: "c2-1: x+0=100",
		{Backup: "x"}:                 "c2-1: x+0=100",
	})
	wantConflict(production, "")
	_, err := prune.DeleteBackup(t.Context(), production.Repository, "", "a")
	catalogtest.WantContains(t, err, "no other intact backup")

	newest := rehearsal.AddBackup("y", "own", 110, 0)
	_, err = prune.Apply(t.Context(), rehearsal.Repository, newest, prune.Keep{Count: 1})
	catalogtest.WantContains(t, err, "does not own")
	rehearsal.WantBackups("x y")

	// Without the records, nothing shows whether the guest has become the owner. After a takeover it has.
	must(t, os.RemoveAll(production.File(format.OwnerDir)))
	production.WantRoutes(map[Point]string{{}: "not known to have owned"})
	_, err = rehearsal.TakeOver(t.Context(), otherCluster)
	must(t, err)
	production.WantRoutes(map[Point]string{{}: "c2-1: y+0=110"})
}

// A record cannot hide a cluster whose own manifests do not call it a guest. Release 0.3.0 writes such manifests.
func TestClusterWithoutARecordIsNoGuest(t *testing.T) {
	old := newOwned(t, format.OwnerActive, 2*day)
	old.RestoredAs(otherCluster).AddBackup("x", "", 100, day)

	route, err := old.FindRoute(t.Context(), Point{})
	must(t, err)
	if route.Branch.Cluster != otherCluster {
		t.Errorf("the restore chose cluster %s, want %s", route.Branch.Cluster, otherCluster)
	}
	catalogtest.WantContains(t, old.OwnerNotes(&route), "has not recorded whether it owns")
}

// A replaced owner that returns makes a restore ask, until one of the clusters has stopped and the other has the
// location.
func TestReplacedOwnerReturns(t *testing.T) {
	old := newOwned(t, format.OwnerActive, 3*day)
	next := old.RestoredAs(otherCluster)
	wantClaim(next, "c2 active")
	next.AddBackup("x", "own", 100, 2*day)

	old.AddDelta(11, 20)
	wantClaim(old, "c2 active")
	old.WantRoutes(map[Point]string{{}: "several histories"})

	_, err := next.TakeOver(t.Context(), otherCluster)
	must(t, err)
	old.WantRoutes(map[Point]string{{}: "c2-1: x+0=100"})
	old.AddDelta(21, 30)
	old.WantRoutes(map[Point]string{{}: "several histories"})

	next.Record(format.OwnerStopped, 0)
	wantClaim(old, "c1 active")
	old.WantRoutes(map[Point]string{{}: "c1-1: a+2=30"})
}

// A restore that has failed does not keep the location from the cluster that it was meant to replace.
func TestSuccessorThatNeverStarts(t *testing.T) {
	for name, test := range map[string]struct {
		state     format.OwnerState
		age       time.Duration
		hasBackup bool
		want      string
	}{
		"a failed restore":           {format.OwnerClaiming, time.Hour, false, "c1 active"},
		"an unused takeover":         {format.OwnerActive, time.Hour, false, "c1 active"},
		"a restore in progress":      {format.OwnerClaiming, time.Second, false, "c2 claiming"},
		"a successor that has run":   {format.OwnerActive, time.Hour, true, "c2 active"},
		"a successor in hibernation": {format.OwnerHibernating, time.Hour, false, "c2 hibernating"},
	} {
		t.Run(name, func(t *testing.T) {
			old := newOwned(t, format.OwnerStopped, day)
			next := old.RestoredAs(otherCluster)
			next.Record(test.state, test.age)
			if test.hasBackup {
				next.AddBackup("x", "", 100, test.age)
			}
			wantClaim(old, test.want)
		})
	}
}

// Who gets the location from an owner in a switchover depends on whose data continues whose.
func TestClaimAfterAPromotion(t *testing.T) {
	later := Source{Cluster: otherCluster, Until: time.Now().Add(time.Minute)}
	earlier := Source{Cluster: otherCluster, Until: time.Now().Add(-time.Minute)}
	for name, test := range map[string]struct {
		firstBranch int // of the successor
		change      func(*Claimant)
		want        string
	}{
		"the old owner serves":    {change: func(*Claimant) {}, want: "c2 active"},
		"the old owner is closed": {change: func(c *Claimant) { c.Role = Closed() }, want: "c2 active"},
		"it follows the successor at another location": {
			change: func(c *Claimant) { c.Role = Following(earlier) },
			want:   "c1 active",
		},
		"it follows a successor that archives here": {
			firstBranch: 1,
			change:      func(c *Claimant) { c.Role = Following(later) },
			want:        "c2 active",
		},
		"it was promoted again without a record": {
			firstBranch: 1,
			change:      func(c *Claimant) { c.Role = Serving(later, 0) },
			want:        "c1 active",
		},
		"it was recovered after the successor's promotion": {
			firstBranch: 1,
			change: func(c *Claimant) {
				c.Role = Serving(earlier, 0)
				c.Abandoned = []string{c.Cluster}
				c.Cluster = "00000000000000c3"
			},
			want: "c3 claiming", // like any newcomer, so that a living owner can contest it
		},
		"it was promoted before the successor": {
			change: func(c *Claimant) { c.Role = Serving(earlier, 0) },
			want:   "c2 active",
		},
	} {
		old := newOwned(t, format.OwnerReleased, day)
		released, err := old.Owner(t.Context())
		must(t, err)
		_, err = old.Succeed(t.Context(), released, Successor{Cluster: otherCluster, FirstBranch: test.firstBranch})
		must(t, err)
		if test.firstBranch > 0 {
			old.RestoredAs(otherCluster).AddBackup("x", "", 100, 0)
		}

		old.Clock = func() time.Time { return time.Now().Add(time.Hour) }
		c := claimant(old)
		test.change(&c)
		if o, err := old.Claim(t.Context(), c); summarizeOwner(o) != test.want || err != nil {
			t.Errorf("%s: the owner is %q (error %v), want %q", name, summarizeOwner(o), err, test.want)
		}
	}
}

// The archive of a former owner keeps claiming while that cluster challenges its successor.
func TestChallengeNeverBecomesFinal(t *testing.T) {
	owner := newOwned(t, format.OwnerActive, day)
	challenger := owner.RestoredAs(otherCluster)
	seen, err := owner.Owner(t.Context())
	must(t, err)
	_, err = challenger.Challenge(t.Context(), seen, otherCluster)
	must(t, err)

	c := claimant(challenger)
	c.Role = Closed()
	_, err = challenger.Claim(t.Context(), c)
	must(t, err)
	o, err := challenger.Release(t.Context(), otherCluster, format.Delta{}, func() error { return nil })
	if summarizeOwner(o) != "c2 claiming" || err != nil {
		t.Errorf("the owner is %q (error %v), want c2 claiming", summarizeOwner(o), err)
	}
}

// A rehearsal cannot take the location from a living cluster that the record in force does not name.
func TestUnnamedClusterCanContest(t *testing.T) {
	takeOver := func(f fixture, ids ...string) {
		for _, id := range ids {
			_, err := f.TakeOver(f.T.Context(), id)
			must(f.T, err)
		}
	}

	for name, unname := range map[string]func(fixture){
		"lost records":         func(f fixture) { must(f.T, os.RemoveAll(f.File(format.OwnerDir))) },
		"a damaged record":     func(f fixture) { f.Put(format.OwnerPath(1), []byte("damaged"), 0) },
		"two unused takeovers": func(f fixture) { takeOver(f, "00000000000000e1", "00000000000000e2") },
	} {
		t.Run(name, func(t *testing.T) {
			production := newOwned(t, format.OwnerActive, time.Second)
			unname(production)

			rehearsal := production.RestoredAs(otherCluster).AsGuest()
			wantClaim(rehearsal, "c2 claiming")
			rehearsal.AddBackup("x", "", 100, 0)
			route, err := production.FindRoute(t.Context(), Point{})
			must(t, err)
			catalogtest.WantContains(t, production.OwnerNotes(&route), "may be a copy")

			wantClaim(production, "c1 active")
			production.WantRoutes(map[Point]string{{}: "c1-1: a+0=10"})
		})
	}
}

// A new, unrelated cluster gets a free location, but only a takeover lets its data count as the newer data.
func TestUnrelatedOwner(t *testing.T) {
	empty := newOwned(t, format.OwnerStopped, day).Unrelated(otherCluster)
	wantClaim(empty, "c2 active")
	empty.AddBackup("x", "", 1, 0)
	empty.WantRoutes(map[Point]string{{}: "unrelated"})

	_, err := empty.TakeOver(t.Context(), otherCluster)
	must(t, err)
	empty.WantRoutes(map[Point]string{{}: "c2-1: x+0=1"})
	wantConflict(empty, "")
}

func TestSetStateChangesOnlyTheOwner(t *testing.T) {
	f := newOwned(t, format.OwnerActive, day)
	for _, test := range []struct {
		writer fixture
		want   string
	}{
		{f.Unrelated(otherCluster), "c1 active"},
		{f, "c1 hibernating"},
		{f.AbandonedFor(otherCluster), "c2 hibernating"},
		{catalogtest.New(t), " "},
	} {
		o, err := test.writer.SetState(t.Context(), claimant(test.writer), format.OwnerHibernating)
		if got := summarizeOwner(o); got != test.want || err != nil {
			t.Errorf("SetState for %s = %q, %v, want %q", test.writer.Cluster, got, err, test.want)
		}
	}
}

// A damaged record is reported, and the owner repairs it with a new record.
func TestDamagedRecord(t *testing.T) {
	f := newOwned(t, format.OwnerActive, day)
	f.Put(format.OwnerPath(2), []byte(`{"clusterID": "00000000000000c2"}`), 0)

	o, err := f.Owner(t.Context())
	must(t, err)
	catalogtest.WantContains(t, f.OwnerCaveat(o), "0000000002.json cannot be read")

	o, err = f.Claim(t.Context(), claimant(f))
	if caveat := f.OwnerCaveat(o); o.Number != 3 || caveat != "" || err != nil {
		t.Errorf("after the owner's claim: record %d, caveat %q, error %v, want record 3", o.Number, caveat, err)
	}
}

// unconditionalStore is a store that lets the last of two writes win.
type unconditionalStore struct{ objectstore.Store }

func (unconditionalStore) IsExclusive(context.Context, string) (bool, error) { return false, nil }

func (s unconditionalStore) PutIfAbsent(ctx context.Context, name string, content []byte) error {
	return errors.Join(s.Delete(ctx, name), s.Store.PutIfAbsent(ctx, name, content))
}

func TestStoreWithoutConditionalWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := catalogtest.New(t)
		f.Store = unconditionalStore{f.Store}
		wantClaim(f, "c1 active")

		o, err := f.Owner(t.Context())
		must(t, err)
		catalogtest.WantContains(t, f.OwnerCaveat(o), "ignores conditional writes")
	})
}

// Of several restores that start together, exactly one gets the location.
func TestConcurrentReservations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lost := newOwned(t, format.OwnerActive, time.Second)
		errs := make([]error, 8)
		var running sync.WaitGroup
		for i := range errs {
			running.Go(func() {
				errs[i] = lost.Reserve(t.Context(), claimant(lost.Unrelated(fmt.Sprintf("%016x", i+1))))
			})
		}
		running.Wait()

		succeeded := 0
		for _, err := range errs {
			if err == nil {
				succeeded++
			} else if !errors.Is(err, ErrInUse) {
				t.Errorf("Reserve = %v, want nil or ErrInUse", err)
			}
		}
		if succeeded != 1 {
			t.Errorf("%d reservations have succeeded, want 1", succeeded)
		}
	})
}

func TestReserveWithARecord(t *testing.T) {
	guestWrites := func(f fixture) { f.Unrelated(thirdCluster).AsGuest().AddBackup("g", "", 5, 0) }
	stops := func(f fixture) { f.Record(format.OwnerStopped, -time.Second) }
	hibernates := func(f fixture) { f.Record(format.OwnerHibernating, -time.Second) }

	for name, test := range map[string]struct {
		state format.OwnerState
		// change happens after a second.
		change func(fixture)
		want   error
		takes  time.Duration
	}{
		"a stopped owner":                 {state: format.OwnerStopped},
		"a hibernating owner":             {state: format.OwnerHibernating, want: ErrInUse},
		"a lost owner":                    {state: format.OwnerActive, takes: testQuietPeriod},
		"a lost owner and a living guest": {state: format.OwnerActive, change: guestWrites, takes: testQuietPeriod},
		"an owner that stops meanwhile":   {state: format.OwnerActive, change: stops, takes: WatchInterval},
		"an owner that then hibernates":   {format.OwnerActive, hibernates, ErrInUse, WatchInterval},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newOwned(t, test.state, time.Second)
				if test.change != nil {
					defer time.AfterFunc(time.Second, func() { test.change(f) }).Stop()
				}

				if err := f.Reserve(t.Context(), claimant(f.Unrelated(otherCluster))); !errors.Is(err, test.want) {
					t.Errorf("Reserve = %v, want %v", err, test.want)
				}
				if took := time.Since(f.Began); took != test.takes {
					t.Errorf("Reserve took %v, want %v", took, test.takes)
				}
			})
		})
	}
}

// A restore loses its claim if the displaced owner returns before the restored cluster has started.
func TestRenew(t *testing.T) {
	owner := newOwned(t, format.OwnerActive, day)
	must(t, owner.Reserve(t.Context(), claimant(owner.Unrelated(otherCluster))))
	must(t, owner.Renew(t.Context(), otherCluster))

	wantClaim(owner, "c1 active")
	if err := owner.Renew(t.Context(), otherCluster); !errors.Is(err, ErrInUse) {
		t.Errorf("Renew = %v, want ErrInUse", err)
	}
}

// Neither a damaged record nor the loss of all records lets a rehearsal replace a hibernating owner.
func TestLostRecordsMakeNoOwner(t *testing.T) {
	production := newOwned(t, format.OwnerActive, 3*day)
	production.Record(format.OwnerHibernating, 3*day)
	rehearsal := production.RestoredAs(otherCluster).AsGuest()

	production.Put(format.OwnerPath(2), []byte("damaged"), 3*day)
	wantClaim(rehearsal, "c1 active")
	catalogtest.WantContains(t, rehearsal.Reserve(t.Context(), claimant(rehearsal)), "only a takeover")

	backup := rehearsal.AddBackup("x", "own", 100, day)
	must(t, os.Remove(production.File(format.OwnerPath(2))))
	wantClaim(rehearsal, "c1 active")

	must(t, os.RemoveAll(production.File(format.OwnerDir)))
	wantClaim(rehearsal, " ")
	_, err := prune.Apply(t.Context(), rehearsal.Repository, backup, prune.Keep{Count: 1})
	catalogtest.WantContains(t, err, "does not own")
	wantClaim(production, "c1 active")
	production.WantRoutes(map[Point]string{{}: "c1-1: a+0=10"})
}

// A copy that release 0.3.0 has backed up is not marked as a guest, so a hibernating owner makes the restore ask.
func TestUnrecordedCopyOfAHibernatingOwner(t *testing.T) {
	production := newOwned(t, format.OwnerHibernating, 2*day)
	production.RestoredAs(otherCluster).AddBackup("x", "", 100, day)
	production.WantRoutes(map[Point]string{
		{}:                           "without having taken the location over",
		{Cluster: otherCluster}:      "c2-1: x+0=100",
		{Branch: testCluster + "-1"}: "c1-1: a+0=10",
	})
}

func TestDisplacedOwnerCanHibernate(t *testing.T) {
	owner := newOwned(t, format.OwnerActive, 10*time.Second)
	next := owner.RestoredAs(otherCluster).AsGuest()
	wantClaim(next, "c2 claiming")
	next.AddBackup("x", "", 100, 0)

	o, err := owner.SetState(t.Context(), claimant(owner), format.OwnerHibernating)
	if got, want := summarizeOwner(o), "c1 hibernating"; got != want || err != nil {
		t.Errorf("SetState = %q, %v, want %q", got, err, want)
	}
}
