package integration

import (
	"fmt"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"raftsman.dev/api/admin"
	"raftsman.dev/node"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/standby"
	"raftsman.dev/node/version"
)

// standbyKind is a way in which a standby relates to its source's location.
type standbyKind struct {
	hasOwnLocation, isReadOnly bool
}

var standbyKinds = map[string]standbyKind{
	"a shared location":                  {},
	"a shared location, read-only":       {isReadOnly: true},
	"its own location":                   {hasOwnLocation: true},
	"its own location, read-only source": {hasOwnLocation: true, isReadOnly: true},
}

// start starts a standby of this kind, and returns it together with the location of its own archive.
func (k standbyKind) start(t *testing.T, source nodetest.Repository) (site, nodetest.Repository) {
	own := source
	if k.hasOwnLocation {
		own = nodetest.NewRepository(t)
	}
	var rejectsWrites atomic.Bool
	rejectsWrites.Store(k.isReadOnly)

	return startStandby(t, source.Dir, func(cfg *node.Config) {
		archivesTo(own.Dir)(cfg)
		cfg.OpenLocation = func(location string) (objectstore.Store, error) {
			if location == source.Dir {
				return removableStore{source.Store, &rejectsWrites}, nil
			}
			return objectstore.Open(location)
		}
	}, "x"), own
}

func (s site) awaitRefusal() {
	s.t.Helper()
	decided := s.await("a decision", func(st admin.Status) bool { return st.Standby == nil || st.Standby.IsRefused })
	checkContains(s.t, "outcome", decided.Promotion, "is alive")
}

func TestPromotionIsRefusedWhileTheOwnerIsAlive(t *testing.T) {
	t.Parallel()
	for name, kind := range standbyKinds {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodetest.InVirtualTime(t, func(t *testing.T) {
				r := nodetest.NewRepository(t)
				owner := startOwner(t, archivesTo(r.Dir), "a")
				standby, _ := kind.start(t, r)
				standby.awaitCopyOf(owner)

				letTimePass(20 * time.Second) // an idle owner uploads nothing
				standby.confirm()
				letTimePass(time.Minute)
				standby.awaitRefusal()

				letTimePass(5 * time.Minute)
				standby.checkClosed()
				owner.put("k", "after")
				standby.awaitCopyOf(owner)
				owner.await("its ownership", func(st admin.Status) bool {
					return st.Archive.Ownership.Owner == st.ClusterID && st.Archive.Ownership.Problem == ""
				})

				owner.crashAll()
				standby.confirm()
				if kind.isReadOnly {
					letTimePass(admin.UploadGap(time.Second))
				}
				checkContains(t, "outcome", standby.awaitPromotion(), "without a switchover")
			})
		})
	}
}

// An owner that uploads rarely is neither lost nor stalled, whatever the standby's own interval is.
func TestStandbyAllowsForTheIntervalOfItsSource(t *testing.T) {
	t.Parallel()
	nodetest.InVirtualTime(t, func(t *testing.T) {
		r := nodetest.NewRepository(t)
		owner := startOwner(t, archivesTo(r.Dir), "a")
		owner.RestartWith("a", func(cfg *node.Config) { cfg.Archive.Interval = 10 * time.Minute })
		owner.put("k", "v")
		standby, _ := standbyKind{isReadOnly: true}.start(t, r)
		letTimePass(11 * time.Minute)
		standby.awaitCopyOf(owner)

		standby.promote()
		for minute := range 25 {
			letTimePass(time.Minute)
			if s := standby.Status("x").Standby; s == nil || s.Phase != admin.StandbyFollowing {
				t.Fatalf("after %d minutes, the standby's status is %+v, want it to follow", minute, s)
			}
		}

		standby.confirm()
		letTimePass(11 * time.Minute)
		standby.awaitRefusal()
	})
}

// An owner that only cannot reach the location is silent too.
func TestSwitchoverNeverBecomesAFailover(t *testing.T) {
	withSites(t, func(t *testing.T, r nodetest.Repository, owner, standby site) {
		owner.RestartWith("a", archivesTo(""))
		owner.put("k", "not archived yet")
		standby.request(admin.RoleRequest{AwaitsRelease: true})
		letTimePass(5 * time.Minute)
		standby.checkClosed()

		owner.RestartWith("a", archivesTo(r.Dir))
		owner.demote()
		checkContains(t, "outcome", standby.awaitPromotion(), "no write was lost")
	})
}

// withSecondLocation runs a test in virtual time, with an owner that already follows its standby's location.
func withSecondLocation(t *testing.T, kind standbyKind, test func(t *testing.T, owner, standby site)) {
	t.Parallel()
	nodetest.InVirtualTime(t, func(t *testing.T) {
		r := nodetest.NewRepository(t)
		owner := startOwner(t, archivesTo(r.Dir), "a")
		standby, second := kind.start(t, r)
		owner.setSource(second.Dir)
		owner.put("k", "first")
		standby.awaitCopyOf(owner)
		standby.awaitArchived()
		test(t, owner, standby)
	})
}

// The standby's location is no source until the standby has been promoted.
func TestSwitchoverToASecondLocationIsTakenBack(t *testing.T) {
	withSecondLocation(t, standbyKind{hasOwnLocation: true}, func(t *testing.T, owner, standby site) {
		owner.put("k", "last")
		owner.demote()
		letTimePass(time.Minute)
		owner.awaitPhase(admin.StandbyHandedOver)
		owner.promote()
		checkContains(t, "outcome", owner.awaitPromotion(), "taken back")

		owner.put("k", "again")
		standby.promote()
		owner.demote()
		owner.await("its successor", func(st admin.Status) bool {
			if st.Standby.Phase == admin.StandbyDiverged || st.Standby.Phase == admin.StandbyLoading {
				t.Errorf("after a switchover, the former owner reports %q", st.Standby.Describe())
			}
			return st.Standby.Phase == admin.StandbyFollowing
		})
		standby.put("k", "new")
		owner.awaitCopyOf(standby)
		owner.await("its own location", func(st admin.Status) bool {
			return st.Archive != nil && st.Archive.Ownership.Owner == st.ClusterID
		})
	})
}

// A successor with read-only access leaves no trace in the old owner's location.
func TestOwnerFindsAnUnrecordedSuccessor(t *testing.T) {
	withSecondLocation(t, standbyKind{hasOwnLocation: true, isReadOnly: true}, func(t *testing.T, owner, standby site) {
		restart := owner.crashAll()
		standby.confirm()
		letTimePass(admin.UploadGap(time.Second))
		standby.awaitPromotion()
		letTimePass(5 * time.Second)

		restart()
		owner.demote()
		owner.promote()
		letTimePass(5 * time.Minute)
		owner.checkClosed()
	})
}

// An owner that has released the location is alive, and could take the switchover back.
func TestSwitchoverNeedsWriteAccess(t *testing.T) {
	withSecondLocation(t, standbyKind{hasOwnLocation: true, isReadOnly: true}, func(t *testing.T, owner, standby site) {
		owner.demote()
		owner.awaitPhase(admin.StandbyHandedOver)
		standby.confirm()
		letTimePass(5 * time.Minute)
		standby.checkClosed()
		checkContains(t, "problem", standby.awaitPhase(admin.StandbyStalled).Problem, "take the switchover back")
	})
}

// Neither the former owner nor another standby can see in the first location whether the successor is alive.
func TestSuccessorThatArchivesElsewhere(t *testing.T) {
	t.Parallel()
	nodetest.InVirtualTime(t, func(t *testing.T) {
		r := nodetest.NewRepository(t)
		owner := startOwner(t, archivesTo(r.Dir), "a")
		successor, _ := standbyKind{hasOwnLocation: true}.start(t, r)
		other, _ := standbyKind{}.start(t, r)
		other.awaitCopyOf(owner)
		owner.demote()
		successor.promote()
		successor.awaitPromotion()

		for _, s := range []site{owner, other, owner} {
			s.confirm()
			letTimePass(30 * time.Second)
			s.checkClosed()
			checkContains(t, "problem", s.awaitPhase(admin.StandbyStalled).Problem, "follow its own location")
			s.demote()
		}
	})
}

// The old owner reaches the location before the standby that was promoted without it.
func TestPromotionIsRecordedLater(t *testing.T) {
	t.Parallel()
	nodetest.InVirtualTime(t, func(t *testing.T) {
		r := nodetest.NewRepository(t)
		owner := startOwner(t, archivesTo(r.Dir), "a")
		var isAway atomic.Bool
		standby := startStandby(t, r.Dir, func(cfg *node.Config) {
			archivesTo(r.Dir)(cfg)
			cfg.OpenLocation = func(string) (objectstore.Store, error) { return removableStore{r.Store, &isAway}, nil }
		}, "x")
		owner.put("k", "archived")
		standby.awaitCopyOf(owner)

		isAway.Store(true)
		owner.RestartWith("a", archivesTo(""))
		owner.put("k", "lost")
		standby.confirm()
		letTimePass(admin.UploadGap(time.Second))
		checkContains(t, "outcome", standby.awaitPromotion(), "does not record the promotion yet")

		owner.RestartWith("a", func(cfg *node.Config) {
			archivesTo(r.Dir)(cfg)
			cfg.Follow.Location = r.Dir
		})
		owner.awaitPhase(admin.StandbyHandedOver)
		isAway.Store(false)
		letTimePass(time.Minute)
		owner.awaitPhase(admin.StandbyDiverged)
		checkContains(t, "state of the old owner", owner.LeaderState(), "k=lost")

		owner.promote()
		letTimePass(5 * time.Minute)
		owner.checkClosed()
	})
}

// A living owner repairs a damaged record, and then answers the challenge.
func TestDamagedRecordIsNoLostLocation(t *testing.T) {
	withSites(t, func(t *testing.T, r nodetest.Repository, _, standby site) {
		nodetest.WriteFile(t, filepath.Join(r.Dir, format.OwnerPath(1)), []byte("junk"))
		standby.Restart("x")
		standby.confirm()
		letTimePass(time.Minute)
		standby.awaitRefusal()
	})
}

// Clients that have been waiting for the old owner must not reach it before --follow takes effect.
func TestOwnerReturnsClosed(t *testing.T) {
	withSites(t, func(t *testing.T, r nodetest.Repository, owner, standby site) {
		owner.crashAll()
		standby.confirm()
		standby.awaitPromotion()

		cfg := owner.Config("a")
		cfg.Follow.Location = r.Dir
		owner.Start(cfg)
		put := &pb.PutRequest{Key: []byte("k")}
		if _, err := owner.KV("a").Put(nodetest.Context(t), put, grpc.WaitForReady(true)); err == nil {
			t.Error("the returning owner has acknowledged a write")
		}
		owner.awaitCopyOf(standby)
	})
}

// A promoted cluster keeps its --follow. The flag closes it again only after a failover in the other direction.
func TestPromotedClusterReturnsClosed(t *testing.T) {
	withSites(t, func(t *testing.T, _ nodetest.Repository, first, second site) {
		first.demote()
		second.promote()
		second.awaitPromotion()
		second.Restart("x")
		second.awaitServing()
		second.put("k", "second")
		first.awaitCopyOf(second)

		second.crashAll()
		first.confirm()
		first.awaitPromotion()

		// The location fails for a while, right after it has shown the successor.
		cfg := second.Config("x")
		var opened atomic.Int64
		repaired := time.Now().Add(10 * time.Second)
		cfg.OpenLocation = func(location string) (objectstore.Store, error) {
			if opened.Add(1) > 1 && time.Now().Before(repaired) {
				return nil, errAway
			}
			return objectstore.Open(location)
		}
		second.Start(cfg)
		put := &pb.PutRequest{Key: []byte("k")}
		if _, err := second.KV("x").Put(nodetest.Context(t), put, grpc.WaitForReady(true)); err == nil {
			t.Fatal("the returning owner has acknowledged a write")
		}
		second.awaitCopyOf(first)
	})
}

// The member is closed from its start, and not by the request that it then makes. Here, that request never succeeds.
func TestFollowClosesBeforeTheClusterIsAStandby(t *testing.T) {
	t.Parallel()
	nodetest.InVirtualTime(t, func(t *testing.T) {
		r := nodetest.NewRepository(t)
		owner := site{Cluster: nodetest.StartCluster(t, nodetest.Release(version.Standbys-1), "a"), t: t}
		owner.RestartWith("a", func(cfg *node.Config) { cfg.Follow.Location = r.Dir })
		owner.checkClosed()
	})
}

// The leases take several log entries, and the request is older than the time in which the standby polls quickly.
func TestLateSwitchoverWithManyLeases(t *testing.T) {
	nodetest.SkipUnderRace(t)
	const leases = 2*standby.StepLeases + 1
	withSites(t, func(t *testing.T, _ nodetest.Repository, from, to site) {
		client := pb.NewLeaseClient(from.Dial("a"))
		var grants errgroup.Group
		grants.SetLimit(128)
		for id := range int64(leases) {
			grants.Go(func() error {
				_, err := client.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: id + 1, TTL: 100_000 + id})
				return err
			})
		}
		nodetest.NoError(t, grants.Wait())
		want := from.LeaderState()

		to.promote()
		letTimePass(21 * time.Minute)
		from.demote()
		checkContains(t, "outcome", to.awaitPromotion(), "no write was lost")
		to.crashLeader()
		to.awaitServing()
		checkEqual(t, fmt.Sprint("all ", leases, " leases are kept"), to.LeaderState() == want, true)
	})
}
