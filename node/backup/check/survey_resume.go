package check

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/wait"
)

// A verified backup continues the Survey of the previous verified backup, so each part of the archive is replayed once.
// That is only right while the objects that the earlier verifications have read stay as they were. If the listing shows
// that a proven delta was changed or deleted, or if a damaged object can be read again, the survey starts over.

// The leader uploads every few seconds, so a new backup is usually ahead of the archive. A verification waits for the
// upload, with pauses that double up to maxUploadPause. It does not wait for an archive that has been silent for
// activeArchive, because the archive is then disabled, is failing, or has a long interval.
const (
	minUploadPause = time.Second
	maxUploadPause = 16 * time.Second
	maxScans       = 6 // the pauses between them add up to 31 s
	activeArchive  = 2 * time.Minute
)

// ErrNoArchive means that the backup's branch has no deltas, so there is nothing to prove.
var ErrNoArchive = errors.New("the branch has no archive")

// SurveyBefore starts the verification of the archive before m, a new backup whose manifest is not written yet. Unless
// startOver is set, it skips what earlier verifications have covered. It returns ErrNoArchive, or an error if the
// object store fails.
func SurveyBefore(ctx context.Context, r catalog.Repository, m format.Manifest, startOver bool) (*Survey, error) {
	c, backups, err := r.ListBackups(ctx, m.ClusterID)
	if err != nil {
		return nil, err
	}
	earlier, _ := catalog.NewestProof(backups, m.Branch)
	base, resumes := resumeBase(backups, m, earlier.Resume)

	scan, err := awaitArchive(ctx, r, c, m, earlier)
	if err != nil {
		return nil, err
	}
	resumes = resumes && !startOver
	if resumes {
		if resumes, err = isUnchanged(ctx, r, scan, earlier, backups); err != nil {
			return nil, err
		}
	}

	// A long archive takes a lot of memory, so keep only the deltas from the base on, and the delta before them.
	keep := math.MaxInt
	if resumes {
		keep = scan.countSince(base.Revision) + 1
	}
	m.Stored = r.Now()
	if err := r.AddArchive(ctx, c, append(backups, m), keep); err != nil {
		return nil, err
	}
	b := branchOf(c, m)
	if b == nil {
		return nil, errors.New("the location has too many histories of this cluster: run `" + r.ListCommand() + "`")
	}

	s := newSurvey(b, m)
	if resumes {
		s.continueFrom(base)
	}

	// The caller starts over if it cannot load the base. The replay then passes that backup without reading it.
	doubtful := slices.DeleteFunc(slices.Clone(s.backups), func(other format.Manifest) bool {
		isFailedBase := startOver && other.Data == base.Data
		return !other.Suspect && !isFailedBase
	})
	if err := readBackups(ctx, r, s, doubtful); err != nil {
		return nil, err
	}
	return s, readDeltas(ctx, r, s)
}

// readBackups records those of the backups that cannot be used.
func readBackups(ctx context.Context, r catalog.Repository, s *Survey, backups []format.Manifest) error {
	for _, m := range backups {
		lost, err := verify(ctx, r, snapshotObject(r, m))
		if err != nil {
			return err
		}
		if lost != nil {
			s.AddDamagedBackup(m, lost)
		}
	}
	return nil
}

// newSurvey returns a survey of the archive of b up to its backup m.
func newSurvey(b *catalog.Branch, m format.Manifest) *Survey {
	backups := slices.DeleteFunc(b.Bases(), func(other format.Manifest) bool {
		return other.Data == m.Data || !isAtOrBefore(other, m.BranchEnd())
	})
	return &Survey{Branch: b, backups: append(backups, m), reported: b.RetainedProof().Damage}
}

// continueFrom adopts the earlier results, and skips the backups before base.
func (s *Survey) continueFrom(base format.Manifest) {
	s.continues = true
	s.proof = s.Branch.RetainedProof()
	s.proof.Unchecked = ""
	for i := range s.proof.Damage {
		s.proof.Damage[i].Known = true
	}

	isBase := func(m format.Manifest) bool { return m.Data == base.Data }
	s.backups = s.backups[max(slices.IndexFunc(s.backups, isBase), 0):]
}

// branchOf returns the branch to which the backup m was written, or nil if the catalog has no room for that branch.
func branchOf(c *catalog.Catalog, m format.Manifest) *catalog.Branch {
	isM := func(other format.Manifest) bool { return other.Data == m.Data }
	for _, b := range c.Branches {
		if b.Number == m.Branch && slices.ContainsFunc(b.Backups, isM) {
			return b
		}
	}
	return nil
}

// isAtOrBefore reports whether the backup m is no newer than end.
func isAtOrBefore(m format.Manifest, end format.End) bool { return !m.BranchEnd().Exceeds(end) }

// resumeBase returns the backup from which the verification of m can continue. That is the backup at resume, or an
// older one if it has been deleted or is damaged.
func resumeBase(backups []format.Manifest, m format.Manifest, resume format.End) (_ format.Manifest, found bool) {
	usable := slices.DeleteFunc(slices.Clone(backups), func(other format.Manifest) bool {
		isEarly := isAtOrBefore(other, resume) && isAtOrBefore(other, m.BranchEnd())
		return other.Branch != m.Branch || !other.Intact() || !isEarly
	})
	if len(usable) == 0 {
		return format.Manifest{}, false
	}
	return slices.MaxFunc(usable, catalog.CompareBackups), true
}

// archiveScan summarizes a listing of one branch's deltas in little memory.
type archiveScan struct {
	// spans holds the revisions of each delta, sorted by their end.
	spans      []revisionSpan
	lastStored time.Time
	// touched holds the deltas of proven periods that have a later time or another size than when they were read.
	touched []format.Delta
	// damaged holds the deltas in the periods that were found damaged.
	damaged []format.Delta
}

type revisionSpan struct{ first, last int64 }

// awaitArchive lists the deltas of m's branch, after it has given the leader time to upload the changes before m.
func awaitArchive(
	ctx context.Context, r catalog.Repository, c *catalog.Catalog, m format.Manifest, earlier format.Proof,
) (archiveScan, error) {
	for attempt := range wait.Backoff(ctx, minUploadPause, maxUploadPause) {
		scan, err := scanArchive(ctx, r, c, m.Branch, earlier)
		if err != nil {
			return archiveScan{}, err
		}
		if len(scan.spans) == 0 {
			return archiveScan{}, ErrNoArchive
		}

		isActive := r.Now().Sub(scan.lastStored) < activeArchive
		if scan.countSince(m.Revision) > 0 || !isActive || attempt == maxScans {
			return scan, nil
		}
		if attempt == 1 {
			r.Progress.Printf("waiting until the leader has archived revision %d", m.Revision)
		}
	}
	return archiveScan{}, ctx.Err()
}

// scanArchive does not verify signatures, which is slow. A forged name can only cause additional work, because the
// survey itself uses a catalog.
func scanArchive(
	ctx context.Context, r catalog.Repository, c *catalog.Catalog, branch int, earlier format.Proof,
) (scan archiveScan, _ error) {
	err := r.EachDelta(ctx, c, func(d format.Delta) {
		if d.Branch != branch {
			return
		}
		scan.spans = append(scan.spans, revisionSpan{first: d.Start.Revision, last: d.End.Revision})
		if d.Stored.After(scan.lastStored) {
			scan.lastStored = d.Stored
		}

		isProven := slices.ContainsFunc(earlier.Proven, func(p format.Proven) bool { return p.Overlaps(d.Period()) })
		switch {
		case d.Disproved:
			scan.damaged = append(scan.damaged, d)
		case isProven && (d.Suspect || d.Stored.After(earlier.Listed)):
			scan.touched = append(scan.touched, d)
		}
	})

	slices.SortFunc(scan.spans, func(a, b revisionSpan) int { return cmp.Compare(a.last, b.last) })
	return scan, err
}

// countSince returns the number of deltas that end at or after the revision.
func (s archiveScan) countSince(revision int64) int {
	i, _ := slices.BinarySearchFunc(s.spans, revision, func(span revisionSpan, revision int64) int {
		return cmp.Compare(span.last, revision)
	})
	return len(s.spans) - i
}

// hasGapIn reports whether changes of the period are missing after the first delta, before which they were pruned.
func (s archiveScan) hasGapIn(p format.Period) bool {
	reached := max(p.First, s.spans[0].first)
	for _, span := range s.spans {
		if span.first <= reached {
			reached = max(reached, span.last)
		}
	}
	return reached < p.Last
}

// isUnchanged reports whether the earlier results still describe the objects, as far as the listing reveals changes.
func isUnchanged(
	ctx context.Context, r catalog.Repository, scan archiveScan, earlier format.Proof, backups []format.Manifest,
) (bool, error) {
	if slices.ContainsFunc(earlier.Proven, func(p format.Proven) bool { return scan.hasGapIn(p.Period) }) {
		return false, nil
	}
	if lost, err := isAnyLost(ctx, r, scan.touched); lost || err != nil {
		return false, err
	}

	for _, d := range earlier.Damage {
		if repaired, err := isRepaired(ctx, r, d, scan, backups); repaired || err != nil {
			return false, err
		}
	}
	return true, nil
}

// isRepaired reports whether the damaged objects can now be read, for example because a user has copied them back from
// a replica of the bucket.
func isRepaired(
	ctx context.Context, r catalog.Repository, damage format.Damage, scan archiveScan, backups []format.Manifest,
) (bool, error) {
	if i := slices.IndexFunc(backups, func(m format.Manifest) bool { return m.Data == damage.Snapshot }); i >= 0 {
		lost, err := verify(ctx, r, snapshotObject(r, backups[i]))
		return lost == nil && err == nil, err
	}

	deltas := slices.DeleteFunc(slices.Clone(scan.damaged), func(d format.Delta) bool { return !damage.Covers(d) })
	if damage.Mismatch || len(deltas) == 0 {
		return false, nil
	}
	lost, err := isAnyLost(ctx, r, deltas)
	return !lost && err == nil, err
}

// isAnyLost reports whether any of the deltas is missing, damaged or inaccessible.
func isAnyLost(ctx context.Context, r catalog.Repository, deltas []format.Delta) (bool, error) {
	meter := r.Progress.Count("checking the archive for changes", "deltas", int64(len(deltas)))
	defer meter.Done()

	for _, err := range r.FetchAll(ctx, deltas) {
		if catalog.IsLost(err) {
			return true, nil
		}
		if err != nil {
			return false, err
		}
		meter.Add(1)
	}
	return false, nil
}
