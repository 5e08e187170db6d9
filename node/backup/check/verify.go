package check

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
)

// verify verifies a listed object, unless the result is cached. There are three outcomes:
//
//	the object is                        lost         err         cached
//	intact                               nil          nil         yes
//	missing, damaged or inaccessible     the reason   nil         yes
//	unknown, because the store failed    nil          the error   no
func verify(ctx context.Context, r catalog.Repository, o checkedObject) (lost, err error) {
	if found, cause := r.Verdicts.Find(o.path, o.stored); found {
		return cause, nil
	}

	err = o.read(ctx, nil)
	if err != nil && !catalog.IsLost(err) {
		return nil, fmt.Errorf("verify %s: %w", o.description, err)
	}
	r.Verdicts.Record(o.path, o.stored, err)
	return err, nil
}

// VerifyBackup reports whether a restore could load the backup m. If not, it flags the backup as Suspect in c. It
// returns an error if the object store fails, and the backup is then neither usable nor flagged.
func VerifyBackup(
	ctx context.Context, r catalog.Repository, c *catalog.Catalog, m format.Manifest,
) (usable bool, _ error) {
	lost, err := verify(ctx, r, snapshotObject(r, m))
	if err != nil {
		return false, err
	}
	if lost == nil {
		return true, nil
	}

	c.SetSuspect(map[string]bool{m.DataPath(): true})
	if errors.Is(lost, format.ErrDamaged) && !slices.Contains(c.Damaged, m.Name) {
		c.Damaged = append(c.Damaged, m.Name)
	}
	return false, nil
}

// VerifyNewest verifies the objects that are needed to restore the end of b: the newest intact backup that the
// repository's recipients can decrypt, and the deltas after it. It holds one delta in memory at a time. lost describes
// the first unusable object that it finds, and err is set for other object store failures.
func VerifyNewest(ctx context.Context, r catalog.Repository, b *catalog.Branch) (lost, err error) {
	bases := slices.DeleteFunc(b.IntactBackups(), func(m format.Manifest) bool {
		return !m.ReadableBy(r.Keys.Recipients)
	})
	if len(bases) == 0 {
		return nil, nil
	}
	base := bases[len(bases)-1]
	if lost, err := verify(ctx, r, snapshotObject(r, base)); lost != nil || err != nil {
		return lost, err
	}

	// Verify the newest deltas first, because the last gap determines whether a new backup is needed.
	for _, d := range slices.Backward(b.Deltas) {
		if d.Suspect || d.Precedes(base) {
			continue
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if lost, err := verify(ctx, r, deltaObject(r, d)); lost != nil || err != nil {
			return lost, err
		}
	}
	return nil, nil
}

// ReadBack downloads and verifies a snapshot that was just uploaded. It returns an error if the object store
// denies access or returns different bytes, or if ctx is done. The backup must then be treated as failed.
func ReadBack(ctx context.Context, r catalog.Repository, m format.Manifest) error {
	meter := r.Progress.Bytes("reading back", m.Bytes)
	defer meter.Done()

	err := snapshotObject(r, m).read(ctx, meter)
	switch {
	case err == nil:
		r.Verdicts.RecordUpload(m.DataPath(), r.Now())
	case catalog.IsInaccessible(err), errors.Is(err, format.ErrDamaged), format.IsOtherFormat(err), ctx.Err() != nil:
		return fmt.Errorf("the new snapshot cannot be read back: %w", err)
	}
	// Other errors may be transient. No result is cached, so the leader and pruning will verify the snapshot later.
	return nil
}

// Delta downloads the delta and verifies its checksum. lost is set if the delta is missing, damaged or
// inaccessible, and err is set if the object store fails in any other way.
func Delta(ctx context.Context, r catalog.Repository, d format.Delta) (lost, err error) {
	_, err = r.Fetch(ctx, d)
	if catalog.IsLost(err) {
		return err, nil
	}
	if err == nil {
		r.Verdicts.RecordUpload(d.Path, r.Now())
	}
	return nil, err
}
