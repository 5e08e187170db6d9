package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/store/kv"
)

// A verification proves the archive by loading a backup, replaying the deltas up to a later backup, and comparing the
// keys with that backup's checksum. Package restore does the replay. This file decides what to replay, and collects the
// results in a format.Proof.
//
// It first reads every delta, because a replay skips deltas that hold only marks, and deltas that overlap others. It
// then divides the backups into runs, in which intact deltas lead from each backup to the next:
//
//	A [11-20] B [21-30] C [31-40] [41-50] D [51-60] E      [31-40] is damaged
//	runs:  A B C                          D E
//
// Each run loads only its first backup, and compares only with its last. A run that starts at the end of an earlier
// proven period extends that period. The states between C and D stay unproven.

// The manifest's size is limited, so a Proof keeps only the newest proven periods, and merges the oldest damage.
const (
	maxProven      = 32
	maxDamage      = 32
	maxReasonBytes = 400
)

// Survey is a verification in progress.
type Survey struct {
	// Branch holds at least the deltas that the runs need.
	Branch *catalog.Branch
	// continues is set if the survey starts where an earlier verification has ended.
	continues bool
	// backups are the backups that no run has passed yet, oldest first.
	backups []format.Manifest
	// undecrypted holds the periods of the deltas for which the private key is missing.
	undecrypted []format.Period
	// reported is the damage that earlier verifications have recorded.
	reported []format.Damage
	// missesDeltas is set if a delta has turned out to be missing.
	missesDeltas bool

	proof format.Proof
}

// SurveyBranch starts a verification of the whole archive of b, which must come from a full listing. It ignores the
// results of earlier verifications. It returns an error if the object store fails.
func SurveyBranch(ctx context.Context, r catalog.Repository, b *catalog.Branch) (*Survey, error) {
	s := &Survey{Branch: b, backups: b.Bases(), reported: b.RetainedProof().Damage}
	return s, readDeltas(ctx, r, s)
}

// readDeltas reads each delta between the survey's first and last backup, and records those that cannot be used.
func readDeltas(ctx context.Context, r catalog.Repository, s *Survey) error {
	s.proof.Time = r.Now()
	if len(s.backups) == 0 {
		return nil
	}

	// Start early enough to include the marks that were uploaded after the previous verification.
	span := format.PeriodBetween(s.backups[0], s.backups[len(s.backups)-1])
	if s.continues && s.proof.LastMark.Before(span.From) {
		span.From = s.proof.LastMark.Add(time.Second)
	}
	deltas := slices.DeleteFunc(s.Branch.OwnDeltas(), func(d format.Delta) bool { return !span.Overlaps(d.Period()) })

	meter := r.Progress.Count("reading the archive", "deltas", int64(len(deltas)))
	defer meter.Done()
	for fetched, err := range r.FetchAll(ctx, deltas) {
		if err == nil {
			err = r.OpenDelta(fetched, checkHeader)
		}
		if err := s.noteDelta(fetched.Delta, err); err != nil {
			return err
		}
		meter.Add(1)
	}

	for _, d := range s.Branch.MissingPeriods() {
		if span.Overlaps(d.Period) {
			s.missesDeltas = s.missesDeltas || !s.wasReported(d)
			s.AddDamage(d)
		}
	}
	return nil
}

// checkHeader returns an error unless a restore to any of the delta's marks could decode its users and roles.
func checkHeader(h format.DeltaHeader, _ iter.Seq2[kv.KeyValue, error]) error {
	for _, encoded := range h.Auth {
		if _, err := format.DecodeAuth(encoded); err != nil {
			return fmt.Errorf("%w: %w", format.ErrDamaged, err)
		}
	}
	return nil
}

// noteDelta records the result of reading d. It returns err if that is a failure of the object store.
func (s *Survey) noteDelta(d format.Delta, err error) error {
	switch {
	case catalog.IsLost(err):
		s.missesDeltas = s.missesDeltas || errors.Is(err, catalog.ErrMissing)
		s.AddDamage(format.Damage{Period: catalog.LostWith(d, s.proof.LastMark), Reason: err.Error()})
	case errors.Is(err, format.ErrKey):
		s.undecrypted = append(s.undecrypted, d.Period())
		s.LeaveUnchecked(err)
	case err != nil:
		return err
	}

	if until := d.Period().Until; until.After(s.proof.LastMark) {
		s.proof.LastMark = until
	}
	if d.Stored.After(s.proof.Listed) {
		s.proof.Listed = d.Stored
	}
	return nil
}

// NextRun returns the next run, which has at least two backups, or nil if there is none. The caller must then pass at
// least one of them with Pass or AddProven.
func (s *Survey) NextRun() []format.Manifest {
	deltas := s.Branch.OwnDeltas()
	for len(s.backups) > 1 {
		length := 1
		for length < len(s.backups) && s.connects(deltas, s.backups[length-1], s.backups[length]) {
			length++
		}
		if length > 1 {
			return s.backups[:length]
		}
		s.Pass(1)
	}
	return nil
}

// connects reports whether usable deltas hold all changes and marks between the two backups.
func (s *Survey) connects(deltas []format.Delta, from, to format.Manifest) bool {
	step := format.PeriodBetween(from, to)
	isDamaged := slices.ContainsFunc(s.proof.Damage, func(d format.Damage) bool {
		return d.Snapshot == "" && step.Overlaps(d.Period)
	})

	_, reached := catalog.Chain(deltas, from.Revision, to.Revision)
	return reached >= to.Revision && !isDamaged && !slices.ContainsFunc(s.undecrypted, step.Overlaps)
}

// Pass moves on by the given number of backups. The next verification continues there, unless it has to repeat an
// unchecked part, or the leader has yet to upload the changes before that backup.
func (s *Survey) Pass(backups int) {
	s.backups = s.backups[backups:]

	reached := s.backups[0]
	deltas := s.Branch.Deltas
	isArchived := len(deltas) > 0 && deltas[len(deltas)-1].End.Revision >= reached.Revision
	if isArchived && s.proof.Unchecked == "" {
		s.proof.Resume = reached.BranchEnd()
	}
}

// AddProven records that the replay has led from the first to the last backup of run, which is the start of NextRun.
func (s *Survey) AddProven(run []format.Manifest, now time.Time) {
	added := format.Proven{Period: format.PeriodBetween(run[0], run[len(run)-1]), Time: now}
	s.proof.Proven = slices.DeleteFunc(s.proof.Proven, func(p format.Proven) bool {
		joins := p.Overlaps(added.Period)
		if joins {
			added.Period = added.Union(p.Period)
		}
		return joins
	})

	s.proof.Proven = append(s.proof.Proven, added)
	slices.SortStableFunc(s.proof.Proven, func(a, b format.Proven) int { return comparePeriods(a.Period, b.Period) })
	s.Pass(len(run) - 1)
}

func comparePeriods(a, b format.Period) int {
	return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(a.Last, b.Last), a.From.Compare(b.From))
}

// AddDamage records the damage, and takes it out of the proven periods.
func (s *Survey) AddDamage(d format.Damage) {
	d.Reason = admin.Shorten(d.Reason, maxReasonBytes)
	d.Known = s.wasReported(d)
	if d.Snapshot == "" {
		s.proof.Proven = catalog.EndBefore(s.proof.Proven, d.Period)
	}

	// Consecutive deltas form one damaged period.
	for i, earlier := range s.proof.Damage {
		if adjoins(earlier, d) {
			s.proof.Damage[i] = mergeDamage(earlier, d)
			return
		}
	}
	s.proof.Damage = append(s.proof.Damage, d)
	s.limitDamage()
}

// AddDamagedBackup records why the backup m cannot be loaded.
func (s *Survey) AddDamagedBackup(m format.Manifest, cause error) {
	s.AddDamage(format.Damage{Period: format.PeriodBetween(m, m), Snapshot: m.Data, Reason: cause.Error()})
}

// wasReported reports whether an earlier verification has recorded all of the damage.
func (s *Survey) wasReported(d format.Damage) bool {
	return slices.ContainsFunc(s.reported, func(earlier format.Damage) bool {
		return earlier.Snapshot == d.Snapshot && earlier.Contains(d.Period)
	})
}

// adjoins reports whether the damage later repeats the damage earlier, or follows it without an intact state between.
func adjoins(earlier, later format.Damage) bool {
	if earlier.Snapshot != later.Snapshot || earlier.Mismatch != later.Mismatch {
		return false
	}
	hasMarksBetween := earlier.HasTimes() && later.From.Sub(earlier.Until) > time.Second
	return earlier.Overlaps(later.Period) || (earlier.Last == later.First && !hasMarksBetween)
}

func mergeDamage(earlier, later format.Damage) format.Damage {
	earlier.Period = earlier.Union(later.Period)
	earlier.Known = earlier.Known && later.Known
	earlier.Mismatch = earlier.Mismatch || later.Mismatch
	return earlier
}

// limitDamage sorts the damage. If there is too much, it merges the two oldest periods, and thus gives up the states
// between them. A damaged backup is dropped instead, because pruning and restores detect it by themselves.
func (s *Survey) limitDamage() {
	damage := s.proof.Damage
	slices.SortStableFunc(damage, func(a, b format.Damage) int { return comparePeriods(a.Period, b.Period) })
	if len(damage) <= maxDamage {
		return
	}

	dropped := slices.IndexFunc(damage[:2], func(d format.Damage) bool { return d.Snapshot != "" })
	if dropped < 0 {
		damage[0] = mergeDamage(damage[0], damage[1])
		s.proof.Proven = catalog.EndBefore(s.proof.Proven, damage[0].Period)
		dropped = 1
	}
	s.proof.Damage = slices.Delete(damage, dropped, dropped+1)
}

// LeaveUnchecked records why a part of the archive could not be examined. It keeps the first reason.
func (s *Survey) LeaveUnchecked(cause error) {
	s.proof.Unchecked = cmp.Or(s.proof.Unchecked, DescribeUnchecked(cause))
}

// DescribeUnchecked returns the value of format.Proof.Unchecked for the cause.
func DescribeUnchecked(cause error) string {
	return "a part of the archive is unchecked, and the next verified backup tries it again: " +
		admin.Shorten(cause.Error(), maxReasonBytes)
}

// Continues reports whether the survey starts where an earlier verification has ended.
func (s *Survey) Continues() bool { return s.continues }

// MissesDeltas reports whether a delta has turned out to be missing. A concurrent upload or pruning can cause that too,
// so the caller should confirm it with another survey.
func (s *Survey) MissesDeltas() bool { return s.missesDeltas }

// Proof returns the results so far.
func (s *Survey) Proof() format.Proof {
	proof := s.proof
	proof.Proven = proof.Proven[max(len(proof.Proven)-maxProven, 0):]
	return proof
}
