package integration

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/api/admin"
	"raftsman.dev/node"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/nodetest"
)

// withSites runs a test in virtual time, with an owner and its standby that share a location.
func withSites(t *testing.T, test func(t *testing.T, r nodetest.Repository, owner, standby site)) {
	t.Parallel()
	nodetest.InVirtualTime(t, func(t *testing.T) {
		r := nodetest.NewRepository(t)
		owner := startOwner(t, archivesTo(r.Dir), "a")
		owner.put("k", "first")
		standby := startStandby(t, r.Dir, archivesTo(r.Dir), "x")
		standby.awaitCopyOf(owner)
		test(t, r, owner, standby)
	})
}

// grant grants a lease, and attaches the keys to it.
func (s site) grant(id, ttl int64, keys ...string) {
	s.t.Helper()
	conn := s.Dial(s.Leader())
	ctx, ok := nodetest.Context(s.t), nodetest.Expect(s.t, nil)
	ok(pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id, TTL: ttl}))
	for _, key := range keys {
		ok(pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte(key), Lease: id}))
	}
}

// renew returns the lease's new TTL, which is not positive if the lease cannot be renewed.
func (s site) renew(id int64) int64 {
	s.t.Helper()
	stream, err := pb.NewLeaseClient(s.Dial(s.Leader())).LeaseKeepAlive(nodetest.Context(s.t))
	nodetest.NoError(s.t, err)
	nodetest.NoError(s.t, stream.Send(&pb.LeaseKeepAliveRequest{ID: id}))
	response, err := stream.Recv()
	nodetest.NoError(s.t, err)
	return response.TTL
}

// letTimePass advances the virtual clock.
func letTimePass(d time.Duration) { <-time.After(d) }

func TestSwitchoverAndBack(t *testing.T) {
	withSites(t, func(t *testing.T, r nodetest.Repository, from, to site) {
		for round := range int64(3) {
			lock, idle := 10+round, 20+round
			from.grant(lock, 600, fmt.Sprint("lock", round))
			from.grant(idle, 900)
			watched := from.revision() + 1
			from.put("k", fmt.Sprint("not archived yet ", round))
			want, revision := from.LeaderState(), from.revision()

			to.promote()
			to.checkClosed()
			from.demote()
			from.checkClosed()
			checkContains(t, "outcome", to.awaitPromotion(), "no write was lost")
			checkEqual(t, "state", to.LeaderState(), want)
			checkEqual(t, "revision", to.revision(), revision)
			checkEqual(t, "TTL of the lock", to.renew(lock), 600)
			checkEqual(t, "TTL of the lease without keys", to.renew(idle), 900)

			stream, err := pb.NewWatchClient(to.Dial(to.Leader())).Watch(nodetest.Context(t))
			nodetest.NoError(t, err)
			create := &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: watched}
			union := &pb.WatchRequest_CreateRequest{CreateRequest: create}
			nodetest.NoError(t, stream.Send(&pb.WatchRequest{RequestUnion: union}))
			nodetest.Expect(t, nil)(stream.Recv())
			resumed, err := stream.Recv()
			if err != nil || len(resumed.Events) != 1 || resumed.Events[0].Kv.ModRevision != watched {
				t.Fatalf("the resumed watch has received %v, %v; want the event of revision %d", resumed, err, watched)
			}

			for _, id := range []int64{lock, idle} {
				revoke := &pb.LeaseRevokeRequest{ID: id}
				nodetest.Expect(t, nil)(pb.NewLeaseClient(to.Dial(to.Leader())).LeaseRevoke(t.Context(), revoke))
			}
			from.awaitCopyOf(to)
			to.awaitArchived()
			r.CheckRestore(restore.Request{}, to.LeaderState())
			from, to = to, from
		}
	})
}

// A load balancer must send no clients to a standby.
func TestStandbyFailsItsProbes(t *testing.T) {
	withSites(t, func(t *testing.T, _ nodetest.Repository, _, standby site) {
		for path, want := range map[string]int{"/readyz": 503, "/health": 503, "/livez": 200} {
			url := "http://" + standby.Member("x").ClientAddress() + path
			checkEqual(t, "status of "+path, nodetest.Fetch(t, standby.HTTPClient(nil), url, "").Code, want)
		}
	})
}

func TestSwitchoverIsTakenBack(t *testing.T) {
	withSites(t, func(t *testing.T, _ nodetest.Repository, owner, standby site) {
		owner.grant(1, 5, "lock")
		want := owner.LeaderState()
		owner.demote()
		owner.awaitPhase(admin.StandbyHandedOver)
		letTimePass(time.Minute) // neither cluster may expire the lease

		owner.promote()
		checkContains(t, "outcome", owner.awaitPromotion(), "taken back")
		checkEqual(t, "state", owner.LeaderState(), want)

		// The release of the location must no longer count.
		standby.promote()
		standby.await("an obstacle", func(st admin.Status) bool { return st.Standby.Obstacle != "" })
		owner.put("k", "after")
		letTimePass(10 * time.Second)
		standby.awaitCopyOf(owner)
		standby.checkClosed()
	})
}

func TestFailover(t *testing.T) {
	for name, losesWrite := range map[string]bool{"all writes are archived": false, "a write is lost": true} {
		t.Run(name, func(t *testing.T) {
			withSites(t, func(t *testing.T, r nodetest.Repository, owner, standby site) {
				owner.grant(1, 600, "lock")
				standby.awaitCopyOf(owner)
				archived := owner.revision()
				if losesWrite {
					owner.RestartWith("a", archivesTo(""))
					owner.put("k", "lost")
				}
				owner.Crash("a")

				began := time.Now()
				standby.confirm()
				loss := fmt.Sprint("after revision ", archived, " are lost")
				checkContains(t, "outcome", standby.awaitPromotion(), loss)
				if took := time.Since(began); took > 10*time.Second {
					t.Errorf("the confirmed promotion took %v of virtual time, want it to skip the wait", took)
				}
				if standby.revision() < archived+1000 || standby.renew(1) > 0 {
					t.Errorf("revision = %d, TTL = %d; want a raised revision, and a lease that cannot be renewed",
						standby.revision(), standby.renew(1))
				}
				standby.put("k", "new")
				standby.awaitArchived()

				owner.RestartWith("a", archivesTo(r.Dir))
				owner.demote()
				if losesWrite {
					checkContains(t, "problem", owner.awaitPhase(admin.StandbyDiverged).Problem, "keeps writes")
					letTimePass(time.Minute)
					checkContains(t, "state of the old owner", owner.LeaderState(), "k=lost")

					// The location has the lost write too, so a restore must not choose by itself.
					r.CheckRestoreFails(restore.Request{}, "several histories")
				} else {
					owner.awaitCopyOf(standby)
					r.CheckRestore(restore.Request{}, standby.LeaderState())
				}
			})
		})
	}
}

func TestUnconfirmedPromotionWaitsForSilence(t *testing.T) {
	withSites(t, func(t *testing.T, _ nodetest.Repository, owner, standby site) {
		owner.crashAll()
		standby.promote()
		letTimePass(admin.QuietPeriod(time.Second) - 10*time.Second)
		standby.checkClosed()
		checkContains(t, "outcome", standby.awaitPromotion(), "without a switchover")
	})
}

func TestPromotionWithoutTheLocation(t *testing.T) {
	withSites(t, func(t *testing.T, r nodetest.Repository, owner, standby site) {
		owner.crashAll()
		nodetest.NoError(t, os.RemoveAll(r.Dir))
		nodetest.WriteFile(t, r.Dir, nil)
		standby.awaitPhase(admin.StandbyStalled)

		letTimePass(time.Minute)
		standby.confirm()
		checkContains(t, "outcome", standby.awaitPromotion(), "does not record the promotion")
		checkEqual(t, "k", nodetest.Get(t, standby.KV("x"), "k"), "first")
	})
}

// A repaired object is used again without a restart, and the standby keeps its state until then.
func TestStandbyRetriesADamagedDelta(t *testing.T) {
	withSites(t, func(t *testing.T, r nodetest.Repository, owner, standby site) {
		standby.Stop("x")
		owner.put("k", "second")
		owner.awaitArchived()
		want := owner.LeaderState()
		owner.crashAll() // it would take a new backup

		deltas, err := filepath.Glob(filepath.Join(r.Dir, "*", format.ArchiveDir, "*"))
		nodetest.NoError(t, err)
		intact := map[string][]byte{}
		for _, path := range deltas {
			intact[path], err = os.ReadFile(path)
			nodetest.NoError(t, err)
			nodetest.WriteFile(t, path, make([]byte, len(intact[path])))
		}
		standby.Restart("x")
		letTimePass(25 * time.Minute)
		checkContains(t, "problem", standby.awaitPhase(admin.StandbyStalled).Problem, "damaged")
		checkContains(t, "state", standby.LeaderState(), "k=first")

		for path, content := range intact {
			nodetest.WriteFile(t, path, content)
		}
		letTimePass(11 * time.Minute)
		checkEqual(t, "state", standby.LeaderState(), want)
	})
}

// A standby that has reached its quota says so, and continues once it has room.
func TestStandbyWithoutRoom(t *testing.T) {
	withSites(t, func(t *testing.T, _ nodetest.Repository, owner, standby site) {
		standby.RestartWith("x", func(cfg *node.Config) { cfg.QuotaBytes = quotaBytes })
		value := make([]byte, 512<<10)
		for i := range 2 * quotaBytes / len(value) {
			_, _ = rand.Read(value)
			owner.put(fmt.Sprint("large", i), string(value))
		}
		letTimePass(3 * time.Minute)
		checkContains(t, "problem", standby.awaitPhase(admin.StandbyStalled).Problem, "space")

		standby.RestartWith("x", func(cfg *node.Config) { cfg.QuotaBytes = 0 })
		standby.awaitCopyOf(owner)
	})
}

func TestStandbyFollowsARollbackOfItsSource(t *testing.T) {
	withSites(t, func(t *testing.T, _ nodetest.Repository, owner, standby site) {
		rollBack := owner.SaveVolume("a")
		owner.put("k", "rolled back")
		owner.put("other", "rolled back")
		standby.awaitCopyOf(owner)

		rollBack()
		owner.put("k", "another history")
		owner.awaitArchived()
		letTimePass(2 * time.Minute)
		standby.awaitCopyOf(owner)
	})
}

// A standby with its own location archives what it follows, writes nothing to its source's location, and can be
// detached for a rehearsal.
func TestSecondLocation(t *testing.T) {
	t.Parallel()
	nodetest.InVirtualTime(t, func(t *testing.T) {
		first, second := nodetest.NewRepository(t), nodetest.NewRepository(t)
		owner := startOwner(t, archivesTo(first.Dir), "a")
		standby := startStandby(t, first.Dir, archivesTo(second.Dir), "x")
		standby.awaitCopyOf(owner)

		var request restore.Request
		owner.put("k", "earlier")
		earlier := owner.LeaderState()
		letTimePass(3 * time.Second)
		request.Point.Time = time.Now().Truncate(time.Second)
		letTimePass(3 * time.Second)
		owner.put("k", "later")
		standby.awaitCopyOf(owner)
		standby.awaitArchived()
		second.CheckRestore(request, earlier)
		second.CheckRestore(restore.Request{}, owner.LeaderState())

		owner.Stop("a")
		before := nodetest.DescribeDir(t, first.Dir)
		standby.request(admin.RoleRequest{Confirmation: rand.Text(), Detach: true})
		checkContains(t, "outcome", standby.awaitPromotion(), "detached")
		standby.put("k", "rehearsal")
		standby.awaitArchived()
		second.CheckRestore(restore.Request{}, standby.LeaderState())
		checkEqual(t, "the source's location", nodetest.DescribeDir(t, first.Dir), before)
	})
}

// Each site archives to its own location, and follows the other's. A switchover is recorded in the former owner's
// location, where that record must not outlast the way back.
func TestSwitchoverBetweenTwoLocations(t *testing.T) {
	t.Parallel()
	nodetest.InVirtualTime(t, func(t *testing.T) {
		first, second := nodetest.NewRepository(t), nodetest.NewRepository(t)
		from := startOwner(t, archivesTo(first.Dir), "a")
		to := startStandby(t, first.Dir, archivesTo(second.Dir), "x")

		for round := range 3 {
			from.put("k", fmt.Sprint(round))
			to.awaitCopyOf(from)
			from.demote()
			if round == 0 {
				from.RestartWith("a", func(cfg *node.Config) { cfg.Follow.Location = second.Dir })
			}
			to.promote()
			checkContains(t, "outcome", to.awaitPromotion(), "no write was lost")

			from.promote() // too late to take the switchover back
			letTimePass(10 * time.Second)
			from.checkClosed()
			from.demote()
			from, to = to, from
		}
	})
}

func TestStandbyChecksKeys(t *testing.T) {
	t.Parallel()
	nodetest.InVirtualTime(t, func(t *testing.T) {
		r, keys := nodetest.NewRepository(t), nodetest.NewBackupKeys(t)
		signing, _ := nodetest.NewSigningKey(t)
		other, _ := nodetest.NewSigningKey(t)
		owner := startOwner(t, func(cfg *node.Config) {
			archivesTo(r.Dir)(cfg)
			cfg.Archive.SigningKeyFile = signing
			cfg.Archive.Recipients = keys.Recipients
		}, "a")
		owner.put("k", "secret")

		start := func(publicKey, identity string) site {
			return startStandby(t, r.Dir, func(cfg *node.Config) {
				cfg.Follow.PublicKeyFile = publicKey
				cfg.Follow.IdentityFile = identity
			}, "x")
		}
		for text, standby := range map[string]site{
			"trusted public keys": start(other, keys.IdentityFile),
			"encrypt":             start(signing, ""),
		} {
			stalled := standby.awaitPhase(admin.StandbyStalled)
			checkContains(t, "problem", stalled.Problem, text)
			checkEqual(t, "revision", stalled.Revision, 0)
		}
		start(signing, keys.IdentityFile).awaitCopyOf(owner)
	})
}

func TestOnlyRootChangesTheRole(t *testing.T) {
	t.Parallel()
	nodetest.InVirtualTime(t, func(t *testing.T) {
		r := nodetest.NewRepository(t)
		owner := site{Cluster: nodetest.StartAuthCluster(t, archivesTo(r.Dir), "a").Cluster, t: t}
		standby := startStandby(t, r.Dir, archivesTo(r.Dir), "x")
		standby.awaitCopyOf(owner)

		for _, s := range []site{owner, standby} {
			for _, login := range []string{"", "root:wrong@", "u:" + nodetest.Password + "@"} {
				name := s.Leader()
				request := admin.RoleRequest{ClusterID: s.Status(name).ClusterID, Standby: s == owner}
				url := "http://" + login + s.Member(name).ClientAddress()
				err := admin.Client{HTTP: s.HTTPClient(nil)}.SetRole(t.Context(), url, request)
				checkErrorContains(t, "request of "+login, err, "only the root role")
			}
		}

		owner.demote()
		standby.promote()
		standby.awaitPromotion()
		_, err := standby.KV("x").Put(t.Context(), &pb.PutRequest{Key: []byte("a")})
		checkErrorContains(t, "anonymous put", err, "user name is empty")
	})
}

// One revision takes many log entries. No crash may leave a part of it, or change the result.
func TestStandbyFollowsALargeRevision(t *testing.T) {
	t.Parallel()
	nodetest.SkipUnderRace(t)
	const keys = 30_000
	r := nodetest.NewRepository(t)
	owner := startOwner(t, archivesTo(r.Dir), "a")
	client, ok := owner.KV("a"), nodetest.Expect(t, nil)
	for first := 0; first < keys; first += 100 {
		ok(client.Txn(t.Context(), &pb.TxnRequest{Success: nodetest.Ops(100, func(i int) *pb.RequestOp {
			return nodetest.OpPut(fmt.Sprintf("many/%s/%06d", strings.Repeat("x", 100), first+i), "v")
		})}))
	}
	standby := startStandby(t, r.Dir, archivesTo(r.Dir), "x", "y", "z")
	standby.awaitCopyOf(owner)

	ok(client.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: []byte("many/"), RangeEnd: []byte("many0")}))
	owner.put("k", "after")
	want := owner.revision()
	for _, crash := range []func(){standby.crashLeader, func() { standby.crashAll()() }, standby.crashLeader} {
		store := standby.Member(standby.Leader()).Disk.Store
		replays := store.Standby().Replays
		nodetest.Eventually(t, "progress", func() error {
			if store.Standby().Replays < replays+4 && int64(store.Revision()) < want {
				return fmt.Errorf("revision %d", store.Revision())
			}
			return nil
		})
		crash()
	}
	standby.awaitCopyOf(owner)
}
