package backup_test

import (
	"context"
	"errors"
	"slices"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/archive"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/standby"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
	release "raftsman.dev/node/version"
	"raftsman.dev/node/wait"
)

// This file is part of TestModel (model_test.go), a randomized test that runs simulated clusters against an in-memory
// bucket. A world is one run with one seed.
//
// In some worlds, a standby follows the bucket with the production code of package standby. It checks that:
//
//   - After every log entry, a standby that claims a complete state has exactly a state of the cluster that it names.
//   - It gives up its data only when its log holds all of the replacement, so that it no longer needs the source.
//   - Without faults, it lags by at most maxStandbyLag. After the faults end, it reaches the newest state.
//   - It changes nothing in the bucket unless a promotion is requested.
//
// A standby only reads, takes no simulated time from the steps, and has its own random numbers. A seed's steps are
// therefore the same with and without it, until the promotions of model_promotion_test.go follow them.

const (
	// maxStandbyLag allows for an upload and a look at the bucket, and for a few leader changes on both sides.
	maxStandbyLag = 15 * time.Second
	// settleTime is enough for a quiet period, after which a silent owner is replaced, and for the next full listing.
	settleTime = 3 * time.Minute
	// commitTime is how long a standby's log needs to commit an entry, and again to report the result.
	commitTime = 5 * time.Millisecond
)

// hasStandby selects 2 of 11 seeds, independently of the other features that depend on the seed.
func hasStandby(seed uint64) bool { return seed%11 == 5 || seed%11 == 10 }

// standbyLog implements standby.Log. Unlike a client's write, an entry is applied on all members at once.
type standbyLog struct {
	member *modelMember
	term   func() uint64
}

func (l standbyLog) LeaderTerm() uint64 { return l.term() }

func (l standbyLog) Barrier(ctx context.Context) error { return l.member.barrier(ctx) }

// Propose also accepts the command of a former leader, as Raft forwards it to the new one.
func (l standbyLog) Propose(ctx context.Context, cmd command.Command) (kv.Result, error) {
	if err := wait.Sleep(ctx, commitTime); err != nil {
		return kv.Result{}, err
	}
	result, err := l.member.cluster.replicate(cmd)
	if err != nil {
		return kv.Result{}, err
	}
	return result, wait.Sleep(ctx, commitTime)
}

func (m *modelMember) newStandbyService(cfg archive.Config, a archive.Member) *standby.Service {
	return standby.New(standby.Config{IdentityFile: m.cluster.world.readerKeys.IdentityFile}, standby.Member{
		Log:          standbyLog{member: m, term: a.LeaderTerm},
		Store:        m.store,
		Access:       new(standby.Access),
		Cluster:      a.Cluster,
		Archive:      cfg,
		Archiver:     m.archiver,
		Clock:        a.Clock,
		OpenLocation: a.OpenLocation,
		Logger:       a.Log,
	})
}

// sighting is what a standby's store has after a log entry.
type sighting struct {
	before, after kv.Standby
	// state is nil unless after is complete.
	state *state
}

// replicate commits a command of package standby, and records a sighting. Some steps end the leader's term before it
// learns their result, so that the next leader finds a load or a promotion half done.
func (c *modelCluster) replicate(cmd command.Command) (result kv.Result, _ error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leader < 0 || c.killed.Load() {
		return result, errors.New("no leader")
	}

	t, first := c.world.t, c.members[0]
	if err := first.applyLocked(); err != nil {
		t.Error(err)
	}
	s := sighting{before: first.store.Standby()}
	cmd.Version = release.Standbys
	c.log = append(c.log, nextEntry(first.store, cmd))

	for _, m := range c.members {
		if result.Err = m.applyLocked(); result.Err != nil && !errors.Is(result.Err, kv.ErrStaleReplay) {
			t.Errorf("a standby's command was rejected: %v", result.Err)
		}
		if s.after = m.store.Standby(); s.after.Active != s.before.Active || s.after.Requests != s.before.Requests {
			m.standby.RoleChanged()
			m.archiver.Wake()
		}
	}
	s.state = c.completeStateLocked()
	c.sightings = append(c.sightings, s)

	if cmd.Replay != nil && c.interruptions.IntN(12) == 0 {
		c.term++
		c.world.totals.countStandbyEvent("a leader lost its term during a step")
		return result, errors.New("the leader has changed")
	}
	return result, nil
}

// completeStateLocked returns the state of a cluster that is or was just a standby, or nil if it is not complete.
func (c *modelCluster) completeStateLocked() *state {
	store := c.members[0].store
	if !store.Standby().IsComplete() {
		return nil
	}

	s, err := readState(store)
	if err != nil {
		c.world.t.Error(err)
		return nil
	}
	s.reachedAt = time.Now()
	s.revision = int64(store.Revision())
	return s
}

func (c *modelCluster) completeState() *state {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.completeStateLocked()
}

func (c *modelCluster) isStandby() bool { return c.members[0].store.IsStandby() }

func (c *modelCluster) standbyStatus() *admin.Standby { return c.members[c.leader].standby.Status() }

// checkSightings checks what the clusters have had since the last call. The standby comes first, because a former owner
// may already follow the history that the standby's promotion begins.
func (w *world) checkSightings() {
	for _, c := range []*modelCluster{w.standby, w.cluster} {
		if c != nil {
			w.checkSightingsOf(c)
		}
	}
}

func (w *world) checkSightingsOf(c *modelCluster) {
	c.mu.Lock()
	all := c.sightings
	c.sightings = nil
	c.mu.Unlock()

	for _, s := range all {
		switch {
		case s.state == nil:
			if hadData := s.before.IsComplete() || s.before.MustApplyStaged(); hadData && !s.after.MustApplyStaged() {
				w.t.Errorf("standby %s has given up its data before it had the replacement: %+v", c.cluster, s.after)
			}
		case !s.after.Active:
			w.checkOutcome(c, s)
		case s.after.Provenance != kv.Own && c.hasRaisedTo(s.state):
			// A new leader repeats the promotion.
		case s.after.Provenance != kv.Own:
			c.followed = s.state.revision
			w.checkFollowedState(s)
		case s.before.Provenance != kv.Own:
			w.beginPromotedHistory(c, s)
		}
	}
}

// hasRaisedTo reports whether s is the state with which c has begun its history in a failover.
func (c *modelCluster) hasRaisedTo(s *state) bool {
	return len(c.states) == 1 && c.followed > 0 && s.revision > c.followed && s.hasDataOf(c.last())
}

// checkFollowedState checks that the source has had the standby's state.
func (w *world) checkFollowedState(s sighting) {
	source := format.ClusterOfBranch(s.after.Note.Branch)
	hasState := func(h *history) bool {
		return h.cluster == source && slices.ContainsFunc(h.states, s.state.hasDataOf)
	}
	switch {
	case !slices.ContainsFunc(w.genuine, hasState):
		w.t.Errorf("at %s, the standby had a state that cluster %q never had: %v",
			s.state.reachedAt.Format("04:05.000"), source, s.state)
	case !w.bucket.hasOwned(source):
		w.t.Errorf("the standby has followed cluster %s, which has never owned the location", source)
	case !s.state.hasValidLeases():
		w.t.Errorf("the standby had the wrong leases: %v", s.state)
	}

	w.totals.countStandbyEvent("a state was exact")
	switch {
	case s.before.MustApplyStaged():
		w.totals.countStandbyEvent("a backup replaced the data")
	case !s.before.IsComplete():
		w.totals.countStandbyEvent("a first backup was loaded")
	case s.before.Note.Branch != s.after.Note.Branch:
		w.totals.countStandbyEvent("deltas led to another branch or cluster")
	}
}

// withStandbyRand makes f draw its random numbers from the standby's source.
func (w *world) withStandbyRand(f func()) {
	usual := w.rand
	w.rand = w.standbyRand
	defer func() { w.rand = usual }()
	f()
}

// stepStandby follows each step. It creates the standby at some point, and then checks and disturbs it.
func (w *world) stepStandby() {
	if !w.hasStandby {
		return
	}

	w.withStandbyRand(func() {
		switch {
		case w.standby != nil:
			w.checkSightings()
			w.checkStandbyLag()
			if w.chance(10) {
				w.standby = w.disturb(w.standby)
			}
		case w.chance(8):
			w.createStandby()
		}
	})
}

// createStandby starts a standby without data. It deletes the previous standby, if there is one.
func (w *world) createStandby() {
	if w.standby != nil {
		w.standby.shutDown(abruptly)
		w.checkSightings()
	}

	begin := command.Command{Version: release.Standbys, Role: &command.RoleRequest{}}
	w.standby = w.startWithAbandoned(w.volumeAfter(begin, command.Command{Open: true}), nil)
	w.standby.onlyFollows.Store(true)
	w.standbyBegan = time.Now()
	w.logf("standby %s is created", w.standby.cluster)
}

// startWithAbandoned starts a cluster whose abandoned clusters are not those of the cluster under test.
func (w *world) startWithAbandoned(v volume, abandoned []string) *modelCluster {
	usual := w.abandoned
	w.abandoned = abandoned
	defer func() { w.abandoned = usual }()
	return w.start(v, 1+w.rand.IntN(2), w.signingKeyFile)
}

// disturb changes the leader of a cluster that is or was just a standby, or restarts it. It returns the result.
func (w *world) disturb(c *modelCluster) *modelCluster {
	if w.chance(2) {
		c.elect(w.rand.IntN(len(c.members)))
		w.logf("member %d of standby %s leads", c.leader, c.cluster)
		w.totals.countStandbyEvent("a leader was elected")
		return c
	}

	c.shutDown(abruptly)
	w.checkSightings()
	restarted := w.startWithAbandoned(w.saveVolume(c.members[0].store, *c.history), c.abandoned)
	restarted.history = c.history
	restarted.followed = c.followed
	restarted.onlyFollows.Store(c.onlyFollows.Load())
	w.logf("standby %s has restarted", c.cluster)
	w.totals.countStandbyEvent("all members were killed")
	return restarted
}

// checkStandbyLag checks that the standby keeps up, unless there was a fault, or the source is new. A standby follows
// a restored cluster only when the claim of that cluster is final.
func (w *world) checkStandbyLag() {
	due := time.Now().Add(-maxStandbyLag)
	isNew := w.cluster.cluster != w.firstCluster && time.Since(w.cluster.states[0].reachedAt) < settleTime
	if w.faults.happened || isNew || due.Before(w.standbyBegan) {
		return
	}

	got := w.standby.completeState()
	if got == nil || !slices.ContainsFunc(w.cluster.during(due, time.Now()), got.hasDataOf) {
		w.t.Fatalf("no fault was injected, but the standby lags by more than %v: it has %v, and reports %+v",
			maxStandbyLag, got, w.standby.standbyStatus())
	}
	w.totals.countStandbyEvent("the lag was within its bound")
}

// await reports whether isMet holds within the given time.
func await(limit time.Duration, isMet func() bool) bool {
	for end := time.Now().Add(limit); !isMet(); pause(time.Second) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

// standbyCatchesUp reports whether the standby reaches the current state of the cluster under test in the given time.
func (w *world) standbyCatchesUp(limit time.Duration) bool {
	return await(limit, func() bool {
		got, status := w.standby.completeState(), w.standby.standbyStatus()
		follows := status.Phase == admin.StandbyFollowing && format.ClusterOfBranch(status.Branch) == w.cluster.cluster
		return follows && got != nil && got.hasDataOf(w.cluster.last())
	})
}

// checkStandbyRecovery follows checkRecovery, and checks that the standby heals too. After a fault, it may need a new
// backup, which its status asks for, or the takeover that the cluster asks for.
func (w *world) checkStandbyRecovery() {
	if !w.hasStandby {
		return
	}

	const rounds = 5
	for range rounds {
		if w.standbyCatchesUp(settleTime) {
			w.totals.countStandbyEvent("the newest state was reached after the faults")
			return
		}
		w.require(false, "the standby has not reached %v: %+v", w.cluster.last(), w.standby.standbyStatus())
		w.logf("the standby reports %+v", w.standby.standbyStatus())
		w.totals.countStandbyEvent("a person had to act after the faults")
		w.followOwnerRunbook()
		w.write(w.cluster)
		w.backUpAndPrune()
	}
	w.t.Fatalf("%v after the last fault, the standby has not reached %v: %+v",
		rounds*settleTime, w.cluster.last(), w.standby.standbyStatus())
}

// request sends a role request to the leader of c.
func (w *world) request(c *modelCluster, r admin.RoleRequest) {
	w.logf("cluster %s gets the request %+v", c.cluster, r)
	c.onlyFollows.Store(false)
	nodetest.NoError(w.t, c.members[c.leader].standby.Request(w.t.Context(), r))
}
