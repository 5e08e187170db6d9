// Package bootstrap takes a member from an empty data directory to a cluster that serves clients. Without an operator,
// the member creates the cluster together with the others in --initial-cluster, or joins an existing cluster. While
// that is not possible, it logs why and what to do (obstacles.go). An operator takes most steps itself, and uses this
// package only to open the cluster to clients. Start reading at Bootstrapper.
package bootstrap

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/membership"
	"raftsman.dev/node/replication/runner"
	"raftsman.dev/node/replication/splitbrain"
	"raftsman.dev/node/replication/survey"
	"raftsman.dev/node/replication/upgrade"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/wait"
)

// Config configures a Bootstrapper.
type Config struct {
	Store   *kv.Store
	Upgrade *upgrade.Service

	// InitialCluster lists the first members of a new cluster, including this member. If it is empty, the member does
	// not take part in a bootstrap, and waits to be added to an existing cluster.
	InitialCluster membership.InitialCluster
	// Delay is how long the member waits after startup before it takes part in a bootstrap. This gives an existing
	// cluster that expects a member at this address time to dial it.
	Delay time.Duration
	// Etcd describes the etcd files that the member must convert, or is nil. If it is set, InitialCluster is used only
	// to find other clusters, because etcd also ignores that list once it has data. See Converter.
	Etcd *survey.EtcdState
	// Discover returns addresses at which members may answer. It may return both addresses and an error.
	Discover func(context.Context) ([]string, error)
	// EtcdCaller returns the IP address of an etcd member that has dialed this member's peer port, or "".
	EtcdCaller func() string
	// Stop stops the member with an error, which cancels the context passed to Run.
	Stop func(error)
	// RejectClients is the same function as membership.Reports.RejectClients.
	RejectClients func()
	// BeforeOpen is called by OpenToClients once the cluster has its version.
	BeforeOpen func(context.Context) error
	// Forced is true if the member runs with --force-new-cluster.
	Forced bool

	// These fields are used in the commands that log messages recommend. ClientScheme is certs.Keeper.ClientScheme.
	Program      string
	DataDir      string
	ClientScheme func(secure bool) string
}

// A Bootstrapper takes a member from an empty data directory to a cluster that serves clients, when there is no
// Kubernetes operator. It performs the same steps as the operator. One member, the founder, creates the cluster. For
// --initial-cluster a,b,c, the founder is a:
//
//	step                           taken by     voters    learners
//	record the cluster ID          a            -         -
//	write the first entry          a            a         -
//	add the others                 the leader   a         b c
//	promote them in one change     the leader   a b c     -
//	open the cluster to clients    the leader   a b c     -
//
// Each step is chosen from the state on the members' disks, so the bootstrap resumes after a member is killed at any
// point. No step has a deadline. A step that cannot be taken yet returns an obstacle, which explains the wait. Most
// steps begin with a survey, which asks the members at all known addresses to describe their state.
//
// Invariants:
//   - A cluster is founded only after every listed member has answered with the same list and without a cluster. As a
//     result there is only one founder, and a single surviving disk prevents a second cluster, even while its member is
//     down.
//   - The list affects the membership only until the cluster is open. Otherwise a restart would add a removed member
//     again.
type Bootstrapper struct {
	Config
	// Converter must be set before Start if Config.Etcd is set.
	Converter Converter
	Surveyor  *survey.Surveyor
	// Detector looks for other clusters. Start and Run use it, and the caller runs its method Watch.
	Detector *splitbrain.Detector
	// Started is the time at which the Bootstrapper was created.
	Started time.Time

	service *membership.Service
	// running is closed once the transport is set and the runner has started. Peers may dial this member earlier.
	running chan struct{}
	// lastObstacle is the result of the last step.
	lastObstacle atomic.Pointer[Obstacle]
}

// New creates a member's Bootstrapper. The member's peer port must already be open, because
// Config.Delay starts now.
func New(s *membership.Service, cfg Config) *Bootstrapper {
	b := &Bootstrapper{Config: cfg, service: s, Started: time.Now(), running: make(chan struct{})}
	b.Surveyor = &survey.Surveyor{
		Membership:     s,
		InitialCluster: cfg.InitialCluster,
		Discover:       cfg.Discover,
		Describe:       b.Describe,
	}
	b.Detector = splitbrain.New(splitbrain.Config{
		Membership:     s,
		Store:          cfg.Store,
		Surveyor:       b.Surveyor,
		InitialCluster: cfg.InitialCluster,
		Etcd:           cfg.Etcd,
		EtcdCaller:     cfg.EtcdCaller,
		Stop:           cfg.Stop,
		RejectClients:  cfg.RejectClients,
		Forced:         cfg.Forced,
		DataDir:        cfg.DataDir,
	})
	return b
}

// firstPause is the initial pause after a step that could not be taken. The pause doubles up to half an election
// timeout.
const firstPause = 5 * time.Millisecond

// Run takes bootstrap steps until nothing is left to do or ctx is done. While the member has to wait, Run logs the
// reason and what to do about it.
//
// The founder of a single-member cluster may have lost its disk, and belong to an older cluster that still exists. On
// such a founder, Run keeps looking for the older cluster, and returns only when the new cluster grows.
func (b *Bootstrapper) Run(ctx context.Context) {
	s := b.service
	if s.Managed {
		b.awaitOperator(ctx)
		return
	}

	log := obstacleLog{logger: s.Logger, delay: s.ElectionTimeout}
	pause := firstPause
	for ctx.Err() == nil && !b.done() {
		blocked := b.step(ctx)
		if ctx.Err() != nil {
			return
		}

		log.report(blocked, time.Now())
		b.lastObstacle.Store(blocked)
		if blocked == nil {
			pause = firstPause
			continue
		}
		_ = wait.Sleep(ctx, pause)
		pause = min(2*pause, s.ElectionTimeout/2)
	}

	if b.Etcd != nil && b.IsOpen() {
		b.Converter.Finish()
	}
	b.Detector.WatchForFirstCluster(ctx)
}

// Start performs the steps and checks that must happen before the member serves its first client. Call it once, after
// the runner has started and before Run. It returns an error if the member must not serve because --initial-cluster
// leads to a second cluster.
func (b *Bootstrapper) Start(ctx context.Context) error {
	if err := b.Detector.LoadEstablished(); err != nil {
		return err
	}
	close(b.running)

	if b.service.Local.Cluster() == 0 && len(b.InitialCluster) == 1 && b.Etcd == nil {
		b.foundAlone(ctx)
	}
	return b.Detector.Check(ctx)
}

// foundAlone bootstraps a new single-member cluster before the member serves its ports, so that a client that connects
// early waits instead of failing. If there is an obstacle or the machine is slow, it leaves the rest to Run.
func (b *Bootstrapper) foundAlone(ctx context.Context) {
	b.service.Logger.Info("waiting for connections from members of an existing cluster before bootstrapping "+
		"a new cluster",
		"duration", b.Delay.String())
	_ = wait.Sleep(ctx, b.Delay-time.Since(b.Started))

	ctx, cancel := context.WithTimeout(ctx, membership.RequestTimeout)
	defer cancel()

	for ctx.Err() == nil && !b.done() {
		if b.step(ctx) != nil {
			return
		}
	}
}

func (b *Bootstrapper) joinOnly() bool { return len(b.InitialCluster) == 0 }

// done reports whether the bootstrap is over for this member: the cluster is open, the member has joined an existing
// cluster, or the member is isolated, which means that it has closed its peer connections until it restarts.
func (b *Bootstrapper) done() bool {
	s := b.service
	hasJoined := b.joinOnly() && b.Etcd == nil && s.Runner.Status().Last > 0
	return b.IsOpen() || hasJoined || s.PendingReports.Isolation.Load() != nil
}

// step takes the next step. It returns nil if the following step can be tried immediately.
func (b *Bootstrapper) step(ctx context.Context) *Obstacle {
	r := b.service.Runner
	now := r.Status()
	switch {
	case b.Etcd != nil:
		return b.Converter.Step(ctx)
	// The log is empty, because Last is its last index.
	case now.Last == 0:
		return b.found(ctx)
	case now.Leads() && !b.joinOnly():
		return b.grow(ctx)
	}

	// Only the leader has steps left to take, so wait.
	_, err := r.AwaitStatus(ctx, func(now *runner.Status) bool { return now.Leads() || b.done() })
	return RetryAfter(err)
}

// found is the step for a member whose log is empty. It founds (creates) the cluster if this member is the founder and
// there is no obstacle.
//
// An existing cluster may instead have added this member in advance, as `etcdctl member add` does, and assigned it an
// ID. The member then adopts that ID.
func (b *Bootstrapper) found(ctx context.Context) *Obstacle {
	s := b.service
	seen := b.Surveyor.Survey(ctx)
	if err := ctx.Err(); err != nil {
		return RetryAfter(err) // an interrupted survey may have missed an existing cluster
	}

	// newest is the answer of the peer that knows the most about an existing cluster, or the zero value if no peer has
	// a cluster.
	newest, _ := seen.Newest()
	if id := newest.Membership.AssignedTo(s.Self.ID); id != 0 {
		return b.TakeAssignedID(ctx, newest.Cluster, id, seen)
	}
	if newest.Cluster == 0 {
		if blocked := b.checkNoConversion(ctx, seen); blocked != nil {
			return blocked
		}
	}
	if blocked := b.checkNew(seen); blocked != nil {
		return blocked
	}

	if err := s.Bootstrap(ctx, membership.ClusterFoundedBy(s.Self.ID)); err != nil {
		return RetryAfter(err)
	}
	_, err := s.Runner.AwaitStatus(ctx, func(now *runner.Status) bool { return now.Last > 0 })
	return RetryAfter(err)
}

// grow is the step for the leader of a cluster that does not appear to be open yet.
func (b *Bootstrapper) grow(ctx context.Context) *Obstacle {
	s := b.service
	seen := b.Surveyor.Survey(ctx)

	// The cluster may already be open, if this member's store has not applied that entry yet.
	if err := s.Runner.Barrier(ctx); err != nil {
		return RetryAfter(err)
	}
	now := s.Runner.Status()
	if b.IsOpen() || !now.Leads() {
		return nil
	}
	if !now.ConfigSettled() {
		// A membership change is in progress. An obstacle without a message makes Run wait without logging.
		return &Obstacle{}
	}

	change, problems := b.plan(now.Membership, seen)
	change.ExpectedConfig = now.Config
	switch {
	case len(change.AddLearners) > 0:
		return b.Change(ctx, change, "adding members of --initial-cluster as learners")
	case len(problems) > 0:
		return b.awaitMembers(problems, seen)
	case len(change.Promote) > 0:
		return b.Change(ctx, change, "promoting the members of --initial-cluster")
	}

	if err := b.OpenToClients(ctx); err != nil {
		return RetryAfter(err)
	}
	s.Logger.Info("the cluster is complete and open to clients", "cluster", s.Local.Cluster().String())
	return nil
}

// plan returns the next change toward a membership in which all listed members are voters. It also returns the problems
// that keep listed members from joining. A listed member that has lost its disk is replaced automatically, which is
// safe because no client has written yet.
func (b *Bootstrapper) plan(m raft.Membership, seen survey.Result) (change raft.Change, problems []string) {
	var missing, learners []raft.Member
	for _, listed := range b.InitialCluster {
		reply, answered := seen.Answers[listed.Address]
		x, isMember := m.Find(reply.Member)
		isVoter := func(x raft.Member) bool { return x.Name == listed.Name && x.Suffrage == raft.SuffrageVoter }

		problem := b.problemOf(listed, seen)
		switch {
		case !answered && slices.ContainsFunc(m.Members, isVoter):
			// It is already a voter, so it does not have to be running.
		case isMember && x.Name == listed.Name:
			// It has joined, and only has to be promoted if it is still a learner.
			if x.Suffrage == raft.SuffrageLearner {
				learners = append(learners, x)
			}
		case problem != "":
			problems = append(problems, problem)
		default:
			missing = append(missing, membership.NewMember(reply.Identity, listed.Address))
		}
	}

	if len(missing) > 0 {
		return membership.Addition(m, missing...), problems
	}

	// A learner may replace a predecessor, which is a member of the same name whose disk was lost. Remove the
	// predecessor in the same change. Compare only names, because the founder has recorded its own address, which may
	// be spelled differently from the listed address.
	for _, x := range learners {
		change.Promote = append(change.Promote, x.ID)
		for _, old := range m.Members {
			if old.Name == x.Name && old.ID != x.ID {
				change.Remove = append(change.Remove, old.ID)
			}
		}
	}
	return change, problems
}

// Change starts a membership change, logs it, and waits up to an election timeout for it to complete.
func (b *Bootstrapper) Change(ctx context.Context, c raft.Change, message string) *Obstacle {
	s := b.service
	at, err := s.Change(ctx, c)
	if err != nil {
		return RetryAfter(err)
	}

	s.Logger.Info(message, "index", uint64(at.Index))
	s.Await(ctx, s.ElectionTimeout, func(now *runner.Status) bool {
		return now.Config >= at.Index && now.ConfigSettled()
	})
	return nil
}

// awaitOperator logs that the member is waiting for the operator, if the member still has no cluster after five
// election timeouts.
func (b *Bootstrapper) awaitOperator(ctx context.Context) {
	s := b.service
	waiting, cancel := context.WithTimeout(ctx, 5*s.ElectionTimeout)
	defer cancel()

	if s.Local.AwaitCluster(waiting) != nil && ctx.Err() == nil {
		s.Logger.Info(
			"this member has no cluster yet: waiting for the operator to bootstrap one, or to add this member to one")
	}
}
