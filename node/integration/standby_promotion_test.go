package integration

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"raftsman.dev/api/admin"
	"raftsman.dev/node"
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
