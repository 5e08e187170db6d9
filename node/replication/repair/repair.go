// Package repair finds damage in the store of a running member, and decides when the member replaces that store.
//
// # Finding damage
//
// A read that meets damage fails, and the member continues: its other data is still good, and the cluster may need
// its vote. Data that no client reads would decay unnoticed until all copies are bad, so a slow check reads the whole
// store periodically (check.go).
//
// # Replacing a store
//
// A member gives up a damaged store only if a new one can be built:
//
//   - There is a source. Its own log is one if it still begins with the first entry. Another member is one if it has
//     checked its whole store since it was asked. That it knows of no damage is not enough: three members with one bad
//     block each would all give up their stores, and none could send a snapshot.
//   - There is room for both stores, or another member is a source. In the second case the member deletes the damaged
//     store if it is in the way. Two damaged members of three have no quorum of intact stores to wait for.
//   - It is this member's turn. No other member is replacing its store, and none with a lower ID is about to.
//
// Until then the member serves what it can read, and asks again once per election timeout
// (raft.ReportStoreReplaceable). Then it restarts, and package storage replaces the store.
package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/logging"
	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/runner"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/replication/transport"
	"raftsman.dev/node/replication/wait"
)

// ErrRestart matches the reason that Config.Restart receives.
var ErrRestart = errors.New("the member restarts to replace its damaged store")

const (
	// confirmingPolls is how many consecutive polls must find that it is this member's turn. A member that restarts
	// does not answer for a moment, and members that find their damage together must first learn of each other.
	confirmingPolls = 3
	// maxWaitingPolls is for how many polls a member waits for its turn if its own log is the only source. The member
	// that it waits for may need a snapshot of this one.
	maxWaitingPolls = 60
	// checkPolls is for how many polls OthersHold waits, unless its context ends earlier.
	checkPolls = 10
)

// Config configures a Service.
type Config struct {
	Dir    *datadir.Dir
	Disk   *storage.Disk
	Runner *runner.Runner
	// Poll asks the other members.
	Poll func(context.Context, raft.Question, raft.Membership) transport.PollResult
	// CheckInterval is the pause between two checks of the whole store.
	CheckInterval   time.Duration
	ElectionTimeout time.Duration
	// Restart makes the member stop, and start again. It must return at once.
	Restart func(reason error)
	// LastCopyAdvice says what to do if no member has an intact store.
	LastCopyAdvice string
	Logger         logr.Logger
}

// Service checks and replaces the store of one run of a member. It is safe for concurrent use.
type Service struct {
	cfg     Config
	checker *checker
	// question has a random Term, by which the others tell it from the question of an earlier run.
	question    raft.Question
	logIsIntact func() bool // reads the log once

	replaceable atomic.Bool // the store is damaged, and only waits for its turn
	decision    atomic.Pointer[decision]
}

// decision is the decision to replace the store.
type decision struct {
	damage   error
	fromPeer bool // another member is a source
}

// New returns a Service. It does nothing until Run.
func New(cfg Config) *Service {
	return &Service{
		cfg:         cfg,
		checker:     newChecker(cfg.Disk.Store, cfg.Logger),
		question:    raft.Question{Report: raft.ReportStoreReplaceable, Term: raft.Term(datadir.RandomID())},
		logIsIntact: sync.OnceValue(cfg.Disk.HasWholeLog),
	}
}

// Run checks the store and acts on damage until ctx ends.
func (s *Service) Run(ctx context.Context) {
	var checks sync.WaitGroup
	checks.Go(func() { s.checker.run(ctx, s.cfg.CheckInterval) })

	for wait.Sleep(ctx, wait.Aligned(s.cfg.ElectionTimeout)) == nil && s.decision.Load() == nil {
		s.makeRoom(ctx)
		if damage := s.cfg.Disk.Store.Damage(); damage != nil {
			s.cfg.Logger.Error(outcome.OneLine(damage),
				"store is damaged: the member serves the rest, and replaces the store as soon as it can be rebuilt",
				"next", s.cfg.LastCopyAdvice)
			s.awaitTurn(ctx)
		}
	}
	checks.Wait()
}

// awaitTurn restarts the member once it may replace its store. It returns earlier if a snapshot has replaced it.
func (s *Service) awaitTurn(ctx context.Context) {
	defer s.replaceable.Store(false)

	confirmations, waited := 0, 0
	for {
		damage := s.cfg.Disk.Store.Damage()
		if damage == nil {
			return
		}

		others := s.poll(ctx)
		hasRoom := s.cfg.Disk.Space.Free()-s.cfg.Disk.Space.OutBound() > s.cfg.Disk.Store.Size()
		replaceable := others.Supported || (hasRoom && s.cfg.Runner.Status().First == 1 && s.logIsIntact())
		s.replaceable.Store(replaceable && !others.Denied) // a member that waits must not hold up the other one

		confirmations++
		waited++
		mustWait := others.Denied && (others.Supported || waited < maxWaitingPolls)
		if !replaceable || mustWait {
			confirmations = 0
		}

		if confirmations == confirmingPolls {
			s.decision.Store(&decision{damage: damage, fromPeer: others.Supported})
			s.cfg.Restart(fmt.Errorf("%w: %w", ErrRestart, damage))
			return
		}
		if wait.Sleep(ctx, s.cfg.ElectionTimeout) != nil {
			return
		}
	}
}

// poll asks for a snapshot that this member's log can continue.
func (s *Service) poll(ctx context.Context) transport.PollResult {
	return s.pollAt(ctx, s.cfg.Runner.Status().First-1)
}

func (s *Service) pollAt(ctx context.Context, index raft.Index) transport.PollResult {
	q := s.question
	q.Index = index
	return s.cfg.Poll(ctx, q, s.cfg.Runner.Status().Membership)
}

// OthersHold reports whether a quorum of the other members has applied an index, and has checked its stores. It waits a
// few election timeouts for those checks. They go on afterwards, and count for the next call.
func (s *Service) OthersHold(ctx context.Context, index raft.Index) bool {
	for range checkPolls {
		if s.pollAt(ctx, index).Confirmed {
			return true
		}
		_ = wait.Sleep(ctx, s.cfg.ElectionTimeout) // after the end of ctx the remaining polls fail at once
	}
	return false
}

// Finish marks the store as damaged if the member has stopped to replace it. The runner must have stopped: until then
// it may compact the log that is the only source. Errors come from the disk.
func (s *Service) Finish() error {
	d := s.decision.Load()
	if d == nil || (!d.fromPeer && !s.cfg.Disk.HasWholeLog()) {
		return nil
	}
	return s.cfg.Dir.MarkStoreDamaged(d.damage.Error())
}

// makeRoom deletes the quarantined store before its replacement has arrived. With a quorum of intact stores it does so
// if both may not fit. With a single source it waits until a snapshot has not fitted, and until it is this member's
// turn.
func (s *Service) makeRoom(ctx context.Context) {
	space := s.cfg.Disk.Space
	isInTheWay := s.cfg.Runner.Stats().UnfitSnapshotBytes > 0
	mayBeInTheWay := space.Free()-space.OutBound() <= space.Size()/2
	if !s.isQuarantining() || (!isInTheWay && !mayBeInTheWay) {
		return
	}

	others := s.poll(ctx)
	self := s.cfg.Runner.Status().Self
	mustWait := slices.ContainsFunc(others.DeniedBy, func(id raft.MemberID) bool { return id < self })
	if !others.Confirmed && (!isInTheWay || !others.Supported || mustWait) {
		return
	}

	if err := s.cfg.Disk.DeleteQuarantined(); err != nil {
		s.cfg.Logger.Error(err, "cannot delete the quarantined store to make room for a new one")
		return
	}
	logging.Warn(s.cfg.Logger, "the quarantined store is deleted to make room: another member has an intact store")
}

func (s *Service) isQuarantining() bool {
	exists, _ := s.cfg.Dir.HasQuarantinedStore() // after an error the next call tries again
	return exists
}

// Answer answers raft.ReportStoreReplaceable: yes if this member is a source, and no if the other one must wait for it.
// While this member checks its store, and if that is damaged, the verdict is unknown.
func (s *Service) Answer(from raft.MemberID, q raft.Question) raft.Answer {
	status := s.cfg.Runner.Status()
	_, isMember := status.Membership.Find(from)
	replacing := s.decision.Load() != nil || status.Rebuilding || s.isQuarantining()
	goesFirst := s.replaceable.Load() && status.Self < from
	canSend := s.cfg.Disk.Store.Damage() == nil && !status.IsDiverged() && status.Applied >= q.Index

	answer := raft.Answer{Membership: status.Membership}
	switch {
	case replacing || goesFirst:
		answer.Verdict = raft.VerdictNo
	case isMember && canSend && s.checker.isVerifiedFor(from, q.Term):
		answer.Verdict = raft.VerdictYes
	}
	return answer
}

// Problem says what is wrong with the store, and what to do. It returns "" if no damage is known.
func (s *Service) Problem() string {
	damage := s.cfg.Disk.Store.Damage()
	switch {
	case damage != nil:
		return fmt.Sprintf("a part of the store is unreadable; %s; cause: %v",
			s.cfg.LastCopyAdvice, outcome.OneLine(damage))
	case s.cfg.Runner.Status().Rebuilding && s.isQuarantining():
		return "the store is unusable, and the member waits for a snapshot; " + s.cfg.LastCopyAdvice
	}
	return ""
}
