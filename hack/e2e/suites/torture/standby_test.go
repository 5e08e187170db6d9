//go:build linux

package torture

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"raftsman.dev/api/admin"
	"raftsman.dev/hack/e2e/lib/members"
)

const (
	deletedKeys   = 200_000
	deletedPrefix = "deleted/"
	// replayLimit is the time limit for the standby to reach a point of the replay.
	replayLimit = 3 * time.Minute
	// replayLatency slows the standby's disks down, so that the test sees the steps of the replay go by.
	replayLatency = 10 * time.Millisecond
	// A fault waits for minSteps to twice as many log entries. The deletion takes about 110 to stage, and as many to
	// apply. Staging begins again after each fault, but all faults of the application must fit into one pass.
	minSteps     = 4
	replayRounds = 2
)

// replayPhase is a part of the replay of a revision that is too large for one log entry.
type replayPhase struct {
	name string
	// revision is the admin.Standby.Revision during the phase.
	revision int64
}

// standbyFollowsDeletion lets a standby with small members replay the deletion of very many keys in one revision. Its
// leader is killed and all members lose power, both while that revision is staged and while it is applied. After a
// switchover, the standby must have exactly the state of its source.
func standbyFollowsDeletion(t *testing.T) {
	rng := seeded(t)
	location := t.TempDir()
	archive := []string{"--archive=" + location, "--archive-interval=1s"}

	g := newVolumeGroup(t, rng, size)
	g.flags = slices.Concat(g.flags, archive, []string{"--follow=" + location})
	for _, m := range g.members {
		m.limitMemory(smallMemory)
	}

	source := newGroup(t, archive...)
	source.startAll()
	source.putKeys("a", 100, 100)
	source.putDeletedKeys()
	source.putKeys("z", 100, 100)
	before := source.leading().awaitQuorum().Revision

	// HashKV covers what can be read, so both clusters must be compacted at the same revision.
	c := source.dial()
	_, err := c.Compact(t.Context(), before)
	g.must(err)
	g.startAll()
	g.awaitReplayed(before)
	g.setLatency(replayLatency)

	deletion, err := c.Delete(t.Context(), deletedPrefix, clientv3.WithPrefix())
	g.must(err)
	if deletion.Deleted != deletedKeys || deletion.Header.Revision != before+1 {
		t.Fatalf("deleted %d keys at revision %d, want %d at %d",
			deletion.Deleted, deletion.Header.Revision, deletedKeys, before+1)
	}

	for _, phase := range []replayPhase{{"staged", before}, {"applied", 0}} {
		for range replayRounds {
			g.killLeaderIn(phase, rng)
			g.cutPowerIn(phase, rng)
		}
	}
	g.setLatency(0)

	source.putKeys("after", 100, 100)
	wantKeys, wantHash := source.keys(), source.members[0].hashKeys()
	g.awaitReplayed(wantHash.Header.Revision)
	source.command("demote", "--yes", "--endpoints="+strings.Join(source.endpoints(), ","))
	g.command("promote", "--wait", "--endpoints="+strings.Join(g.endpoints(), ","))

	if got := g.keys(); !maps.Equal(got, wantKeys) {
		t.Errorf("the %d keys of the standby differ from the %d keys of its source", len(got), len(wantKeys))
	}
	for _, m := range g.members {
		got := m.hashKeys()
		if got.Hash != wantHash.Hash || got.Header.Revision != wantHash.Header.Revision {
			t.Errorf("%s has the hash %d at revision %d, want %d at %d",
				m.Name, got.Hash, got.Header.Revision, wantHash.Hash, wantHash.Header.Revision)
		}
	}
	g.equal()
	g.requireNoRepairs()
	g.must(g.checkMembersRun())
	g.requireOneLoad()
}

// putDeletedKeys writes the keys that are deleted later.
func (g *group) putDeletedKeys() {
	const keysPerTxn, writers = 100, 8

	c := g.dial()
	all, ctx := errgroup.WithContext(g.t.Context())
	all.SetLimit(writers)
	for first := 0; first < deletedKeys; first += keysPerTxn {
		all.Go(func() error {
			var puts []clientv3.Op
			for i := range keysPerTxn {
				puts = append(puts, clientv3.OpPut(fmt.Sprintf("%s%08d", deletedPrefix, first+i), randomValue(100)))
			}
			_, err := c.Txn(ctx).Then(puts...).Commit()
			return err
		})
	}
	g.must(all.Wait())
}

func (g *volumeGroup) setLatency(latency time.Duration) {
	for _, v := range g.volumes {
		g.must(v.SetSpeed(members.Speed{Latency: latency}))
	}
}

// checkMembersRun returns an error if a member has exited by itself, or has ever been killed for lack of memory.
func (g *group) checkMembersRun() (err error) {
	for _, m := range g.members {
		if state, crashed := m.Crashed(); crashed {
			err = errors.Join(err, fmt.Errorf("%s has exited: %s", m.Name, state))
		}
		err = errors.Join(err, m.memory.CheckNoOOM())
	}
	return err
}

// awaitLeader polls the members of a standby at short intervals, until check accepts the status of a leader.
func (g *group) awaitLeader(what string, check func(admin.Status) error) (leader *member) {
	g.t.Helper()
	wait := members.Wait{Limit: replayLimit, Interval: replayLatency, Abort: g.checkMembersRun}
	wait.Require(g.t, what, func(ctx context.Context) error {
		last := errors.New("no member is the leader")
		for _, m := range g.members {
			s, err := m.status(ctx, admin.StatusOptions{})
			if err != nil || s.Role != admin.RoleLeader || s.Standby == nil {
				continue
			}
			if last = check(s); last == nil {
				leader = m
				break
			}
		}
		return last
	})
	return leader
}

func (g *group) awaitReplayed(revision int64) {
	g.t.Helper()
	g.awaitLeader(fmt.Sprint("the standby has revision ", revision), func(s admin.Status) error {
		if s.Standby.Revision != revision || s.Standby.Phase != admin.StandbyFollowing {
			return fmt.Errorf("revision %d: %s", s.Standby.Revision, s.Standby.Describe())
		}
		return nil
	})
}

// awaitSteps returns a leader that has just applied some entries of its own in the phase.
func (g *group) awaitSteps(phase replayPhase, rng *rand.Rand) *member {
	g.t.Helper()
	steps := minSteps + rng.Uint64N(minSteps)
	var term, first uint64

	return g.awaitLeader("the deletion is being "+phase.name, func(s admin.Status) error {
		// A leader stages the deletion right after it has found it in the archive.
		isReplaying := s.Standby.Revision == 0 || s.Standby.LagRevisions() > 0
		if s.Standby.Revision != phase.revision || !isReplaying {
			return fmt.Errorf("revision %d: %s", s.Standby.Revision, s.Standby.Describe())
		}

		if s.Term != term {
			term = s.Term
			first = s.Last
		}
		if s.Applied < first+steps {
			return fmt.Errorf("it has applied index %d, want %d", s.Applied, first+steps)
		}
		return nil
	})
}

// requireStillIn fails the test unless the members are in the phase after a fault. They were in it before the fault,
// and never return to a phase, so the fault has hit it.
func (g *group) requireStillIn(phase replayPhase, fault string, running []*member) {
	g.t.Helper()
	var newest admin.Status
	for _, m := range running {
		s, err := m.status(g.t.Context(), admin.StatusOptions{})
		if err == nil && s.Standby != nil && s.Applied >= newest.Applied { // a member may still be starting
			newest = s
		}
	}

	if newest.Standby == nil {
		g.t.Fatalf("%s: no member reports its status", fault)
	}
	if newest.Standby.Revision != phase.revision {
		g.t.Fatalf("%s while the deletion is %s: too late, %s has revision %d",
			fault, phase.name, newest.Name, newest.Standby.Revision)
	}
	say("torture:   %s while the deletion is %s, at index %d", fault, phase.name, newest.Applied)
}

func (g *volumeGroup) killLeaderIn(phase replayPhase, rng *rand.Rand) {
	g.t.Helper()
	leader := g.awaitSteps(phase, rng)
	g.kill(leader)
	g.requireStillIn(phase, "leader killed", g.others(leader))
	g.start(leader)
}

func (g *volumeGroup) cutPowerIn(phase replayPhase, rng *rand.Rand) {
	g.t.Helper()
	g.awaitSteps(phase, rng)
	for _, v := range g.volumes {
		g.must(v.CutPower(1 + rng.IntN(2)))
	}
	g.awaitCut()
	for _, v := range g.volumes {
		g.must(v.CutPower(0))
	}
	g.requireStillIn(phase, "power cut", g.members)

	g.cyclePower()
	g.requireNoRepairs()
	g.start(g.members...)
}

// hashKeys returns the member's HashKV, once it has all writes.
func (m *member) hashKeys() (hash *clientv3.HashKVResponse) {
	m.g.t.Helper()
	m.awaitQuorum()
	c := m.g.dial()
	m.g.until(m.Name+" has hashed its keys", func(ctx context.Context) (err error) {
		hash, err = c.HashKV(ctx, "http://"+m.Client, 0)
		return err
	})
	return hash
}

// requireOneLoad fails the test unless the standby has loaded exactly one backup. A second one would hide a replay that
// has gone wrong.
func (g *group) requireOneLoad() {
	g.t.Helper()
	loads := 0
	for _, m := range g.members {
		log, err := os.ReadFile(m.Log)
		g.must(err)
		loads += strings.Count(string(log), "loaded the backup")
	}
	if loads != 1 {
		g.t.Errorf("the standby has loaded %d backups, want 1", loads)
	}
}
