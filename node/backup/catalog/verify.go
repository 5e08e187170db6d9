package catalog

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"raftsman.dev/node/backup/format"
)

// Verdicts remembers the snapshots and deltas that a process has verified, so that it downloads each only once. To
// verify an object is to read all of it and to compare its checksum, as a restore does. The checksum covers the stored
// bytes, so that needs no private key.
//
// A verdict holds until a listing shows that the object was written again. The zero value is empty, and a nil
// *Verdicts remembers nothing. It is safe for concurrent use.
type Verdicts struct {
	mu       sync.Mutex
	byObject map[objectKey]verdict
}

// objectKey is the hash of a path, which takes a fraction of the path's memory.
type objectKey [sha256.Size]byte

func keyOf(path string) objectKey { return sha256.Sum256([]byte(path)) }

type verdict struct {
	// lost says why the object cannot be used; nil if it is intact.
	lost error
	// stored is the object's time in the listing. If its writer has verified it before any listing, listed is false and
	// stored is the time of that verification.
	stored time.Time
	listed bool
}

func (v *Verdicts) record(path string, result verdict) {
	if v == nil {
		return
	}

	v.mu.Lock()
	defer v.mu.Unlock()
	if v.byObject == nil {
		v.byObject = map[objectKey]verdict{}
	}
	v.byObject[keyOf(path)] = result
}

// find returns the verdict on an object that is listed with a time.
func (v *Verdicts) find(path string, stored time.Time) (_ verdict, found bool) {
	if v == nil {
		return verdict{}, false
	}

	v.mu.Lock()
	defer v.mu.Unlock()
	result, found := v.byObject[keyOf(path)]
	if result.listed {
		return result, stored.Equal(result.stored)
	}
	return result, found && !stored.After(result.stored) // if the store's clock is ahead, it is read once more
}

// Apply makes a catalog do without the objects that have failed their verification. It forgets the objects that the
// catalog lacks, which bounds the memory.
func (v *Verdicts) Apply(c *Catalog, now time.Time) {
	listed := map[objectKey]bool{}
	lost := map[string]bool{}
	note := func(path string, stored time.Time) {
		listed[keyOf(path)] = true
		if result, found := v.find(path, stored); found && result.lost != nil {
			lost[path] = true
		}
	}
	for _, b := range c.Branches {
		for _, m := range b.Backups {
			note(m.DataPath(), m.DataStored)
		}
		for _, s := range b.Deltas {
			note(s.Path, s.Stored)
		}
	}
	c.setSuspect(lost)

	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.byObject, func(key objectKey, result verdict) bool {
		mayAwaitManifest := !result.listed && now.Sub(result.stored) < manifestDelay
		return !listed[key] && !mayAwaitManifest
	})
}

// verify verifies a listed object, unless there is a verdict on it. lost is the reason if it is missing, damaged or
// inaccessible. Other errors come from the store, and are no verdict.
func (r Repository) verify(ctx context.Context, o checkedObject) (lost, err error) {
	if result, found := r.Verdicts.find(o.path, o.stored); found {
		return result.lost, nil
	}

	err = o.read(ctx, nil)
	if err != nil && !IsLost(err) {
		return nil, fmt.Errorf("verify %s: %w", o.description, err)
	}
	r.Verdicts.record(o.path, verdict{lost: err, stored: o.stored, listed: true})
	return err, nil
}

// verifyBackup reports whether a restore can load a backup of a catalog. Otherwise the backup is no longer intact in
// that catalog. Errors come from the store.
func (r Repository) verifyBackup(ctx context.Context, c *Catalog, m format.Manifest) (usable bool, _ error) {
	lost, err := r.verify(ctx, r.snapshotObject(m))
	if lost == nil {
		return err == nil, err
	}

	c.setSuspect(map[string]bool{m.DataPath(): true})
	if errors.Is(lost, format.ErrDamaged) && !slices.Contains(c.damaged, m.Name) {
		c.damaged = append(c.damaged, m.Name)
	}
	return false, nil
}

// VerifyNewest verifies what a restore of a branch's end needs: the newest intact backup that the repository's
// recipients can read, and the deltas after it. It holds one delta in memory. lost describes the first object that
// cannot be used. Other errors come from the store.
func (r Repository) VerifyNewest(ctx context.Context, b *Branch) (lost, err error) {
	bases := slices.DeleteFunc(b.intactBackups(), func(m format.Manifest) bool {
		return !m.ReadableBy(r.Keys.Recipients)
	})
	if len(bases) == 0 {
		return nil, nil
	}
	base := bases[len(bases)-1]
	if lost, err := r.verify(ctx, r.snapshotObject(base)); lost != nil || err != nil {
		return lost, err
	}

	// The last gap decides whether a new backup is needed.
	for _, s := range slices.Backward(b.Deltas) {
		if s.Suspect || s.Precedes(base) {
			continue
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if lost, err := r.verify(ctx, r.deltaObject(s)); lost != nil || err != nil {
			return lost, err
		}
	}
	return nil, nil
}

// CheckReadBack verifies a new snapshot. It returns an error if the store refuses to return it or returns other bytes,
// or if ctx ends. Such a backup must not count as taken.
func (r Repository) CheckReadBack(ctx context.Context, m format.Manifest) error {
	meter := r.Progress.Bytes("reading back", m.Bytes)
	defer meter.Done()

	err := r.snapshotObject(m).read(ctx, meter)
	switch {
	case err == nil:
		r.Verdicts.record(m.DataPath(), verdict{stored: r.Now()})
	case isInaccessible(err), errors.Is(err, format.ErrDamaged), ctx.Err() != nil:
		return fmt.Errorf("the new snapshot cannot be read back: %w", err)
	}
	return nil // other errors can pass, and without a verdict the leader and pruning read the snapshot again
}
