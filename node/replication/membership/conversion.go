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

// This file converts an etcd cluster in place. A conversion is a bootstrap in which the members start on the data files
// of a stopped etcd cluster. "Locking etcd out" changes a member's data directory so that etcd can no longer start on
// it. For etcd's voters a, b and c, of which b has the newest database:
//
//	step                                    taken by     voters   etcd can start on
//	wait until all answer as Raftsman       all          -        a b c
//	compare the keys                        all          -        a b c
//	import the database                     b            b        a b c
//	add the others, and promote them        the leader   a b c    a b c
//	lock etcd out                           all          a b c    -
//	open the cluster to clients             the leader   a b c    -
//
// Until etcd is locked out, the user may go back to etcd on any of the members, write to it, and try again. A
// conversion therefore never records its decisions. Before every step, a member asks all voters about their etcd files
// and computes the plan again (conversion_plan.go). The new cluster's ID is a hash of the answers. If that hash differs
// from the ID of the cluster that the member already belongs to, the imported data is outdated, and the member deletes
// it.
//
// conversion_founder.go chooses the database, and conversion_restore.go lets a majority convert a restored snapshot.
//
// Invariants:
//   - The cluster opens only after every voter has locked etcd out, and only if their files still hash to the cluster's
//     ID. Those files can no longer change, so the cluster contains every write that etcd acknowledged.
//   - A member deletes its imported data only if it has not locked etcd out. In that case its cluster has never been
//     open.
//   - A member locks etcd out only after all voters have the data, and room for further writes. After an earlier
//     failure, the user can still roll back to etcd.

// ConversionRefused is the prefix of every error and log message that reports that the data cannot be converted.
const ConversionRefused = "cannot convert etcd's data"

// ErrConversionOutdated stops a member that has discarded its outdated copy of etcd's data. The member must restart.
var ErrConversionOutdated = errors.New("the conversion begins again")

// ImportOrder is the error that stops the member with the newest etcd database. It instructs the caller to import that
// database, with this member as the only voter of a cluster that is not open yet, and then to restart the member.
type ImportOrder struct {
	Cluster raft.ClusterID
	// PeerAddress is the address at which the other members reach this member.
	PeerAddress string
}

func (*ImportOrder) Error() string { return "the member must import etcd's database" }

// Conversion describes what this member is waiting for while it converts etcd's data. It returns "" if the member is
// not converting.
func (b *Bootstrapper) Conversion() string {
	if b.Etcd == nil || b.IsOpen() {
		return ""
	}
	if o := b.lastObstacle.Load(); o != nil && o.message != "" {
		return o.String()
	}
	return "converting etcd's data"
}

// convert takes the next step of a conversion. The Bootstrapper calls it repeatedly until the cluster is open. Like all
// steps in this file, it returns nil if the next step can follow at once, and otherwise an obstacle, which describes
// why the member has to wait. An empty obstacle is a wait that resolves itself, and is not logged. retryAfter turns an
// error into an obstacle, and returns nil for nil.
func (b *Bootstrapper) convert(ctx context.Context) *obstacle {
	s := b.service
	if err := b.readDigest(ctx); err != nil {
		return retryAfter(err)
	}
	seen := b.surveyEtcd(ctx)
	if err := ctx.Err(); err != nil || b.IsOpen() {
		return retryAfter(err)
	}

	ownCluster := s.Local.Cluster() // 0 until this member has imported the database or has been added
	if slices.ContainsFunc(seen.all(), func(a answer) bool { return a.Open && a.Cluster == ownCluster }) {
		return &obstacle{} // another member has already applied the entry that opens our cluster
	}
	if newest, _ := seen.newest(); b.wasAbsent(newest, seen) {
		return b.joinLate(ctx, newest, seen)
	}

	plan, blocked := b.planNow(seen)
	switch {
	case blocked != nil:
		return blocked
	case ownCluster == 0:
		return b.importOrWait(ctx, plan)
	case ownCluster != plan.cluster:
		return b.abandon(ctx, plan)
	case s.Runner.Status().Leads():
		return b.leadConversion(ctx, plan, seen)
	}
	return b.followConversion(ctx, plan, seen)
}

// surveyEtcd requests the descriptions of all members in etcd's member list. A single-member cluster does not dial
// itself, because its peer URL is often etcd's default and has never been used.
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

// importOrWait is the step for a member that has no cluster yet. Only the founder, the member with the newest database,
// imports it.
func (b *Bootstrapper) importOrWait(ctx context.Context, plan conversionPlan) *obstacle {
	s := b.service
	if plan.founder.ID != s.Self.ID {
		return newObstacle("waiting for the member with etcd's newest database to import it and to add this member",
			"founder", plan.founder.Name)
	}
	// The founder has no cluster, so any member that has one (plan.joined) belongs to an earlier attempt.
	if len(plan.joined) > 0 {
		return newObstacle("waiting for members to give up an earlier conversion: see their logs",
			"members", plan.joined)
	}

	if len(plan.damaged) > 0 {
		logging.Warn(s.Logger, "ignoring etcd's database on members whose keys are damaged: check their disks",
			"members", plan.damaged)
	}

	// Stop shuts this member down with the given error, and cancels ctx. Block until then, so that no further step
	// runs.
	b.Stop(&ImportOrder{Cluster: plan.cluster, PeerAddress: plan.founder.PeerAddress})
	<-ctx.Done()
	return nil
}

// abandon is the step for a member whose cluster was created from etcd files that have changed since. It discards the
// imported data, and stops the member, which starts the conversion again under a new member ID.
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

// leadConversion is the step for the leader of the new cluster. Successive calls add the other members as learners,
// promote them, lock etcd out on this member, wait until the others have done the same, and open the cluster.
func (b *Bootstrapper) leadConversion(ctx context.Context, plan conversionPlan, seen survey) *obstacle {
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
	}

	// The membership is complete. plan.lockedOut lists the voters that have locked etcd out.
	if !slices.Contains(plan.lockedOut, s.Self.ID) {
		return b.lockOutEtcd(plan, seen)
	}
	if len(plan.lockedOut) < len(plan.voters) {
		return newObstacle("waiting for the other members to lock etcd out: see their logs")
	}
	return b.openConverted(ctx, plan)
}

// followConversion is the step for the other members of the new cluster. Their only task is to lock etcd out once the
// membership is complete. Otherwise they wait for the leader, and report an obstacle after an election timeout.
func (b *Bootstrapper) followConversion(ctx context.Context, plan conversionPlan, seen survey) *obstacle {
	s := b.service
	isLockedOut := slices.Contains(plan.lockedOut, s.Self.ID)
	mustLockOut := func(now *runner.Status) bool { return !isLockedOut && plan.isComplete(now.Membership) }
	if mustLockOut(s.Runner.Status()) {
		return b.lockOutEtcd(plan, seen)
	}

	hasNextStep := func(now *runner.Status) bool { return mustLockOut(now) || now.Leads() || b.IsOpen() }
	if s.awaitStatus(ctx, s.ElectionTimeout, hasNextStep) {
		return nil
	}
	return newObstacle("waiting for the leader to continue the conversion of etcd's data: see its log")
}

func (b *Bootstrapper) lockOutEtcd(plan conversionPlan, seen survey) *obstacle {
	if blocked := plan.checkSpace(seen); blocked != nil {
		return blocked
	}

	s := b.service
	if err := s.Local.changeDir((*datadir.Dir).LockOutEtcd); err != nil {
		return retryAfter(err)
	}

	s.Logger.Info("all members have etcd's data: etcd can no longer start on this member")
	return nil
}

// finishConversion records on disk that the conversion is over. If that fails, the next start tries again.
//
// A member with etcd files can also reach this point without converting them, if it was added to a cluster that was
// already open. Such a member has never locked etcd out, and logs a warning.
func (b *Bootstrapper) finishConversion() {
	s := b.service
	hasConverted, err := s.Local.isEtcdLockedOut() // a converted cluster opens only after the lock-out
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

// checkNoConversion returns an obstacle if an empty member must not found a new cluster, because other members are
// converting the etcd cluster to which it belongs.
//
// For example, member a of the etcd cluster {a, b, c} is started with a wrong --data-dir. With kubeadm, a's
// --initial-cluster lists only a, so its survey (seen) does not reveal b and c. However, b and c dial a to ask about
// its etcd files. The member therefore also surveys everyone who has asked it (Transport.Inquirers).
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
