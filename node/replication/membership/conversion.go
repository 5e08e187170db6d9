package membership

import (
	"context"
	"errors"
	"slices"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/logging"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/runner"
)

// A conversion is a bootstrap in which the members start on the files of a stopped etcd cluster. For etcd's voters a, b
// and c, of which b has the newest database:
//
//	step                                    taken by     voters   etcd can start on
//	wait until all answer as Raftsman       all          -        a b c
//	import the database                     b            b        a b c
//	add the others, and promote them        the leader   a b c    a b c
//	lock etcd out                           all          a b c    -
//	open the cluster to clients             the leader   a b c    -
//
// Until etcd is locked out, the user may put etcd back on any members, write to it, and try again. So a conversion
// keeps no record of its decisions. Before every step, a member asks all voters about etcd's files and computes the
// plan again (conversion_plan.go). The ID of the new cluster is a hash of those answers. If it differs from the ID of
// the member's own cluster, that cluster has outdated data, and the member deletes its copy.
//
// Invariants:
//   - The cluster opens only after every voter has locked etcd out, and all their files still lead to its ID. Those
//     files can no longer change, so the cluster has every write that etcd acknowledged.
//   - A member deletes its data only while it has not locked etcd out. Its cluster has then never been open.
//   - A member locks etcd out only after all voters have the data. A failure before that leaves the way back open.

// ConversionRefused begins every error and log message which says that the data cannot be converted.
const ConversionRefused = "cannot convert etcd's data"

// ErrConversionOutdated stops a member that has given up its copy of etcd's data. It must start again.
var ErrConversionOutdated = errors.New("the conversion begins again")

// ImportOrder stops the member that has the newest of etcd's databases. It must import that database as the only voter
// of a closed cluster, and start again.
type ImportOrder struct {
	Cluster raft.ClusterID
	// PeerAddress is the address at which the other members reach this one.
	PeerAddress string
}

func (*ImportOrder) Error() string { return "the member must import etcd's database" }

// Conversion says what this member waits for while it converts etcd's data. It returns "" for any other member.
func (b *Bootstrapper) Conversion() string {
	if b.Etcd == nil || b.IsOpen() {
		return ""
	}
	if o := b.lastObstacle.Load(); o != nil && o.message != "" {
		return o.String()
	}
	return "converting etcd's data"
}

// convert takes the next step of a conversion.
func (b *Bootstrapper) convert(ctx context.Context) *obstacle {
	s := b.service
	seen := b.surveyEtcd(ctx)
	if err := ctx.Err(); err != nil || b.IsOpen() {
		return retryAfter(err)
	}

	own := s.Local.Cluster()
	if slices.ContainsFunc(seen.all(), func(a answer) bool { return a.Open && a.Cluster == own }) {
		return &obstacle{} // the leader will send the opening
	}

	plan, blocked := planConversion(s.Self, b.Etcd, seen)
	switch {
	case blocked != nil:
		return blocked
	case own == 0:
		return b.importOrWait(ctx, plan)
	case own != plan.cluster:
		return b.abandon(ctx, plan)
	case s.Runner.Status().Leads():
		return b.leadConversion(ctx, plan)
	}
	return b.followConversion(ctx, plan)
}

// surveyEtcd requests the descriptions of etcd's members. The only member of a cluster does not dial itself, because
// its peer URL often is etcd's default, which has never been used.
func (b *Bootstrapper) surveyEtcd(ctx context.Context) survey {
	if !b.Etcd.isAlone() {
		return b.surveyAt(ctx, b.Etcd.addresses())
	}

	address := b.Etcd.Members[0].Address
	own, err := b.describeSelf(ctx)
	if err != nil {
		return survey{errors: map[string]error{address: err}}
	}
	return survey{answers: map[string]answer{address: own}}
}

// importOrWait is the step of a member without a cluster.
func (b *Bootstrapper) importOrWait(ctx context.Context, plan conversionPlan) *obstacle {
	s := b.service
	if plan.founder.ID != s.Self.ID {
		return newObstacle("waiting for the member with etcd's newest database to import it and to add this member",
			"founder", plan.founder.Name)
	}
	if len(plan.joined) > 0 {
		return newObstacle("waiting for members to give up an earlier conversion: see their logs",
			"members", plan.joined)
	}

	b.Stop(&ImportOrder{Cluster: plan.cluster, PeerAddress: plan.founder.PeerAddress})
	<-ctx.Done()
	return nil
}

// abandon is the step of a member whose cluster was created from files that have changed since.
func (b *Bootstrapper) abandon(ctx context.Context, plan conversionPlan) *obstacle {
	s := b.service
	if slices.Contains(plan.lockedOut, s.Self.ID) {
		return refusal("etcd's files have changed on another member after this member had locked etcd out",
			"move etcd's files back on this member, as the guide describes")
	}

	s.Logger.Info("beginning the conversion again, because the files of a member have changed")
	if err := s.Local.changeDir(abandonConversion); err != nil {
		b.Stop(err)
	}
	b.Stop(ErrConversionOutdated)
	<-ctx.Done()
	return nil
}

func abandonConversion(dir *datadir.Dir) error {
	return dir.AbandonConversion(raft.MemberID(datadir.RandomID()))
}

// leadConversion is the step of the leader.
func (b *Bootstrapper) leadConversion(ctx context.Context, plan conversionPlan) *obstacle {
	s := b.service
	now := s.Runner.Status()
	if !now.ConfigSettled() {
		return &obstacle{}
	}

	change := plan.nextChange(now.Membership)
	change.ExpectedConfig = now.Config
	switch {
	case len(change.AddLearners) > 0:
		return b.change(ctx, change, "adding the other members of the etcd cluster as learners")
	case len(change.Promote) > 0:
		blocked := b.change(ctx, change, "promoting the other members of the etcd cluster")
		if blocked != nil {
			blocked.message = "waiting for the other members to receive etcd's data: see their logs"
		}
		return blocked
	case !slices.Contains(plan.lockedOut, s.Self.ID):
		return b.lockOutEtcd()
	case len(plan.lockedOut) < len(plan.voters):
		return newObstacle("waiting for the other members to lock etcd out: see their logs")
	}
	return retryAfter(s.OpenToClients(ctx))
}

// followConversion is the step of any other member of the new cluster.
func (b *Bootstrapper) followConversion(ctx context.Context, plan conversionPlan) *obstacle {
	s := b.service
	isLockedOut := slices.Contains(plan.lockedOut, s.Self.ID)
	mustLockOut := func(now *runner.Status) bool { return !isLockedOut && plan.isComplete(now.Membership) }
	if mustLockOut(s.Runner.Status()) {
		return b.lockOutEtcd()
	}

	hasNextStep := func(now *runner.Status) bool { return mustLockOut(now) || now.Leads() || b.IsOpen() }
	if s.awaitStatus(ctx, s.ElectionTimeout, hasNextStep) {
		return nil
	}
	return newObstacle("waiting for the leader to continue the conversion of etcd's data: see its log")
}

func (b *Bootstrapper) lockOutEtcd() *obstacle {
	s := b.service
	if err := s.Local.changeDir((*datadir.Dir).LockOutEtcd); err != nil {
		return retryAfter(err)
	}

	s.Logger.Info("all members have etcd's data: etcd can no longer start on this member")
	return nil
}

// finishConversion records that the cluster is open. If that fails, the next start repeats it.
func (b *Bootstrapper) finishConversion() {
	s := b.service
	hasConverted, err := s.Local.isEtcdLockedOut() // a converted cluster opens only after that
	if err == nil {
		err = s.Local.changeDir((*datadir.Dir).FinishConversion)
	}

	switch {
	case err != nil:
		s.Logger.Error(err, "cannot record the end of the conversion: the next start tries again")
	case hasConverted:
		s.Logger.Info("converted etcd's data: delete etcd's files once you no longer need them",
			"cluster", s.Local.Cluster().String(),
			"revision", int64(s.Store.Revision()),
			"directories", s.Local.dir.KeptEtcdFiles())
	default:
		logging.Warn(s.Logger, "this member was added to a running cluster, so etcd's files on it were not used",
			"directories", s.Local.dir.KeptEtcdFiles())
	}
}

// checkNoConversion keeps an empty member from founding a cluster in place of an etcd cluster that lists it. Its own
// list may not lead to the other members: that of kubeadm's first member has only itself. But they dial it.
func (b *Bootstrapper) checkNoConversion(ctx context.Context, seen survey) *obstacle {
	isKnown := func(address string) bool { return seen.answers[address].Member != 0 || seen.errors[address] != nil }
	others := b.surveyAt(ctx, slices.DeleteFunc(b.service.Transport.Inquirers(), isKnown))

	for _, a := range slices.Concat(seen.all(), others.all()) {
		if a.Etcd != nil {
			return newObstacle("another member is converting etcd's data, but this member has none: "+
				"check --data-dir, and see that member's log", "peer", a.Name, "directory", b.DataDir)
		}
	}
	return retryAfter(ctx.Err())
}
