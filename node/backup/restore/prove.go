package restore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/check"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/store/kv"
)

// This file tests point-in-time recovery. It loads a backup, replays the archive as a restore does, and compares the
// keys with the checksum of a later backup. A check.Survey chooses these runs of backups, and collects the results.

// ProveArchive tests the archive before m, a new backup whose manifest is not written yet, in a temporary directory
// below scratch. It continues where the previous verified backup has ended. It returns nil if there is no archive.
//
// It returns no error, because m is a good backup in any case: the result records damage, and why anything is
// unchecked. After the deadline, unless that is zero, it stops at the next backup.
func ProveArchive(
	ctx context.Context, from catalog.Repository, m format.Manifest, scratch string, deadline time.Time,
) *format.Proof {
	startOver := false
	for attempt := 1; ; attempt++ {
		s, err := check.SurveyBefore(ctx, from, m, startOver)
		if errors.Is(err, check.ErrNoArchive) {
			return nil
		}
		if err != nil {
			return &format.Proof{Unchecked: check.DescribeUnchecked(err)}
		}

		p := prover{
			restorer: restorer{Repository: from},
			survey:   s,
			scratch:  scratch,
			deadline: deadline,
			mayRetry: attempt < verifyAttempts,
		}
		if p.mayRetry && s.MissesDeltas() {
			continue
		}

		err = p.run(ctx)
		if p.mayRetry && catalog.IsLost(err) {
			from.Progress.Printf("verifying the whole archive, because an object cannot be used: %v", err)
			startOver = true
			continue
		}
		if err != nil {
			s.LeaveUnchecked(err)
		}
		return new(s.Proof())
	}
}

// proveBranch tests the whole archive of b up to its newest backup, regardless of earlier results.
func (r restorer) proveBranch(ctx context.Context, b *catalog.Branch, scratch string) (format.Proof, error) {
	s, err := check.SurveyBranch(ctx, r.Repository, b)
	if err != nil {
		return format.Proof{}, err
	}
	if s.MissesDeltas() {
		return format.Proof{}, fmt.Errorf("%s: %w", s.Proof().Problem(), catalog.ErrMissing)
	}

	p := prover{restorer: r, survey: s, scratch: scratch, mayRetry: true}
	err = p.run(ctx)
	return s.Proof(), err
}

// prover replays the runs of a survey.
type prover struct {
	restorer
	survey   *check.Survey
	scratch  string
	deadline time.Time
	// mayRetry is set if the caller starts over after an error for which catalog.IsLost is true.
	mayRetry bool
}

// baseError is the error of a run whose first backup cannot be loaded.
type baseError struct{ error }

func (e baseError) Unwrap() error { return e.error }

var errTimeLimit = errors.New("the time limit for the test was reached")

// run replays all runs. It returns an error if it cannot go on.
func (p prover) run(ctx context.Context) error {
	for run := p.survey.NextRun(); run != nil; run = p.survey.NextRun() {
		replayed, err := p.replayRun(ctx, run)
		if err := p.record(replayed, err); err != nil {
			return err
		}
		if p.isLate() && p.survey.NextRun() != nil {
			return errTimeLimit
		}
	}
	return nil
}

func (p prover) isLate() bool { return !p.deadline.IsZero() && p.Now().After(p.deadline) }

// record adds the result of replaying run to the survey. It returns err if the result says nothing about the objects.
func (p prover) record(run []format.Manifest, err error) error {
	s := p.survey
	base, last := run[0], run[len(run)-1]
	_, failedToLoad := errors.AsType[baseError](err)
	// A missing backup may just have been pruned. If the survey has skipped older backups, one of them can replace the
	// base.
	needsAnotherSurvey := p.mayRetry && (s.Continues() || errors.Is(err, catalog.ErrMissing))

	switch {
	case err == nil:
		s.AddProven(run, p.Now())

	case failedToLoad && catalog.IsLost(err) && !needsAnotherSurvey:
		s.AddDamagedBackup(base, err)
		s.Pass(1)

	case errors.Is(err, format.ErrKey), errors.Is(err, errOtherHistory):
		s.LeaveUnchecked(err)
		s.Pass(1)

	case !failedToLoad && (errors.Is(err, errKeysDiffer) || errors.Is(err, kv.ErrMalformed)):
		reason := fmt.Sprintf("the archive does not lead from backup %s to backup %s: %v", base.Name, last.Name, err)
		s.AddDamage(format.Damage{Period: format.PeriodBetween(base, last), Mismatch: true, Reason: reason})
		s.Pass(len(run) - 1)

	default:
		return err
	}
	return nil
}

// replayRun loads the first backup of run, replays the archive up to the last one, and compares the keys. It ends at an
// earlier backup if it is late or fails. It returns the part of run that it has attempted.
func (p prover) replayRun(ctx context.Context, run []format.Manifest) (replayed []format.Manifest, _ error) {
	base, last := run[0], run[len(run)-1]
	p.Progress.Printf("verifying the archive from backup %s to backup %s", base.Name, last.Name)

	replayed = run[:1]
	err := importInto(p.scratch, func(in *newcluster.Importer) error {
		file, err := p.loadBackup(ctx, in, base)
		if err != nil {
			return baseError{err}
		}

		r := &replayer{repository: p.Repository, into: in, position: base.Position}
		r.setTTLs(file.Contents.Leases)
		r.meter = p.Progress.Count("replaying the archive", "revisions", last.Revision-base.Revision)
		defer r.meter.Done()

		for _, next := range run[1:] {
			replayed = run[:len(replayed)+1]
			if err := r.replayToBackup(ctx, p.survey.Branch, next); err != nil {
				return err
			}
			if p.isLate() {
				break
			}
		}
		r.meter.Done()

		leases, err := r.attachedLeases()
		if err != nil {
			return err
		}
		if err := in.Finish(kv.Completion{Auth: file.Contents.Auth, Leases: leases}); err != nil {
			return err
		}
		return checkKeysSum(ctx, in.Store, replayed[len(replayed)-1].KeysSum)
	})
	return replayed, err
}

// replayToBackup replays the deltas of b up to the state of its backup m.
func (p *replayer) replayToBackup(ctx context.Context, b *catalog.Branch, m format.Manifest) error {
	p.route = &catalog.Route{Branch: b, Revision: m.Revision}
	deltas, _ := catalog.Chain(b.Deltas, p.position.Revision, m.Revision)
	if _, err := p.replayChain(ctx, deltas); err != nil {
		return err
	}

	if p.position != m.Position {
		return fmt.Errorf("backup %s: %w", m.Name, errOtherHistory)
	}
	return nil
}
