package integration

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/api/admin"
	"raftsman.dev/node"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/nodetest"
)

var standbySeeds = flag.Uint64("standby-seeds", 4, "number of seeds of TestRandomSwitchovers")

// Two sites exchange their roles while their members crash. At most one may serve at any time, and it must have every
// acknowledged write. With an odd seed, each site has its own location.
func TestRandomSwitchovers(t *testing.T) {
	t.Parallel()
	for seed := range *standbySeeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			nodetest.InVirtualTime(t, func(t *testing.T) {
				first := nodetest.NewRepository(t)
				second := first
				if seed%2 == 1 {
					second = nodetest.NewRepository(t)
				}

				s := &randomSites{Rand: rand.New(rand.NewPCG(seed, 0)), t: t}
				s.owner = startOwner(t, archivesTo(first.Dir), "a", "b", "c")
				s.owner.setSource(second.Dir)
				s.standby = startStandby(t, first.Dir, archivesTo(second.Dir), "x", "y", "z")
				locations := map[site]nodetest.Repository{s.owner: first, s.standby: second}
				s.standby.awaitCopyOf(s.owner)

				for range 5 {
					s.write()
					s.disturb()
					s.write()
					s.switchOver()
				}
				s.write()
				s.standby.awaitCopyOf(s.owner)
				s.owner.awaitArchived()
				locations[s.owner].CheckRestore(restore.Request{}, s.owner.LeaderState())
			})
		})
	}
}

// setSource gives a serving cluster the location to follow later. It must have been a standby once, or the flag would
// close it.
func (s site) setSource(location string) {
	s.demote()
	s.promote()
	s.awaitPromotion()
	for _, name := range s.names() {
		s.RestartWith(name, func(cfg *node.Config) { cfg.Follow.Location = location })
	}
}

type randomSites struct {
	*rand.Rand
	t              *testing.T
	owner, standby site
	leases         int64
}

func (s *randomSites) write() {
	s.owner.awaitServing()
	client, ok := s.owner.KV(s.owner.Leader()), nodetest.Expect(s.t, nil)
	for range s.IntN(8) {
		key := fmt.Sprint("k", s.IntN(6))
		switch s.IntN(5) {
		case 0:
			ok(client.DeleteRange(s.t.Context(), &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte("k4")}))
		case 1:
			s.leases++
			s.owner.grant(s.leases, 100_000+s.leases, fmt.Sprint("leased", s.leases))
		case 2:
			s.owner.put(key, "compacted")
			ok(client.Compact(s.t.Context(), &pb.CompactionRequest{Revision: s.owner.revision()}))
		default:
			s.owner.put(key, fmt.Sprint(s.Int()))
		}
	}
}

// disturb lets a little time pass, and may then crash members of either site.
func (s *randomSites) disturb() {
	letTimePass(time.Duration(s.IntN(1<<s.IntN(12))) * time.Millisecond)
	s.checkAtMostOneServes()

	victim := []site{s.owner, s.standby}[s.IntN(2)]
	switch s.IntN(3) {
	case 0:
		victim.crashLeader()
	case 1:
		victim.crashAll()()
	}
}

func (s *randomSites) checkAtMostOneServes() {
	serves := func(c site) bool {
		leader := c.Member(c.Leader())
		return leader.Runner.Barrier(nodetest.Context(s.t)) == nil && !leader.Disk.Store.IsStandby()
	}
	if serves(s.standby) && serves(s.owner) {
		s.t.Fatal("both sites serve clients")
	}
}

// switchOver demotes the owner, and promotes the standby, the owner or both.
func (s *randomSites) switchOver() {
	want, revision := s.owner.LeaderState(), s.owner.revision()
	candidates := [][]site{{s.standby}, {s.standby}, {s.owner}, {s.standby, s.owner}, {s.owner, s.standby}}[s.IntN(5)]
	s.owner.demote()
	for _, c := range candidates {
		s.disturb()
		c.promote()
	}
	s.disturb()

	nodetest.Eventually(s.t, "a promotion", func() error {
		s.checkAtMostOneServes()
		s.owner, s.standby = s.standby, s.owner
		leader := s.owner.Member(s.owner.Leader())
		if leader.Runner.Barrier(nodetest.Context(s.t)) != nil || leader.Disk.Store.IsStandby() {
			return fmt.Errorf("%+v", s.owner.await("a status", func(admin.Status) bool { return true }).Standby)
		}
		return nil
	})
	checkContains(s.t, "outcome", s.owner.awaitPromotion(), "no write was lost")
	checkEqual(s.t, "state", s.owner.LeaderState(), want)
	checkEqual(s.t, "revision", s.owner.revision(), revision)

	s.disturb()
	s.checkAtMostOneServes()
	s.standby.demote()
}
