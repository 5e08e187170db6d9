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

// Verdicts caches the results of verifying snapshots and deltas, so that a process downloads each object only once.
// Verifying an object means downloading all of it and comparing its checksum, as a restore does. The checksum covers
// the encrypted bytes, so no private key is needed.
//
// A cached result is valid until a listing shows that the object was overwritten. The zero value is an empty cache, and
// a nil *Verdicts caches nothing. It is safe for concurrent use.
type Verdicts struct {
	mu       sync.Mutex
	byObject map[objectKey]verdict
}

// objectKey is the hash of an object's path. It takes much less memory than the path.
type objectKey [sha256.Size]byte

func keyOf(path string) objectKey { return sha256.Sum256([]byte(path)) }

// verdict is the result of verifying one object.
type verdict struct {
	// lost is the reason why the object is unusable, or nil if the object is intact.
	lost error
	// stored identifies the version of the object that was verified. If listed is true, it is the object's modification
	// time from a listing. If listed is false, the writer verified the object right after its upload, and stored is the
	// time of that verification.
	stored time.Time
	listed bool
}

// Record caches the result for a listed object with the modification time stored. lost is nil if the object is intact.
func (v *Verdicts) Record(path string, stored time.Time, lost error) {
	v.put(path, verdict{lost: lost, stored: stored, listed: true})
}

// RecordUpload caches that the object was found intact at the time now, right after its upload.
func (v *Verdicts) RecordUpload(path string, now time.Time) { v.put(path, verdict{stored: now}) }

func (v *Verdicts) put(path string, result verdict) {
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

// Find returns the cached result for the object at path. stored is the modification time from the current listing.
// found is false if there is no result, or if the object has been overwritten since it was verified.
func (v *Verdicts) Find(path string, stored time.Time) (found bool, lost error) {
	if v == nil {
		return false, nil
	}

	v.mu.Lock()
	defer v.mu.Unlock()
	result, found := v.byObject[keyOf(path)]
	if result.listed {
		return stored.Equal(result.stored), result.lost
	}
	// The writer verified this object right after its upload, so it knows only the time of that verification, by its
	// own clock. An object that was modified later has been overwritten. If the object store's clock is ahead of ours,
	// the object merely looks overwritten, which costs one extra download.
	return found && !stored.After(result.stored), nil
}

// Apply flags the objects in c that failed verification as Suspect. It also evicts the results for objects that are not
// in c, which bounds the size of the cache. It keeps the result for a snapshot that was uploaded recently, because c
// omits a snapshot until its manifest has been written.
func (v *Verdicts) Apply(c *Catalog, now time.Time) {
	listed := map[objectKey]bool{}
	lost := map[string]bool{}
	note := func(path string, stored time.Time) {
		listed[keyOf(path)] = true
		if found, cause := v.Find(path, stored); found && cause != nil {
			lost[path] = true
		}
	}
	for _, b := range c.Branches {
		for _, m := range b.Backups {
			note(m.DataPath(), m.DataStored)
		}
		for _, d := range b.Deltas {
			note(d.Path, d.Stored)
		}
	}
	c.setSuspect(lost)

	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.byObject, func(key objectKey, result verdict) bool {
		isNew := !result.listed && mayAwaitManifest(result.stored, now)
		return !listed[key] && !isNew
	})
}

// verify verifies a listed object, unless the result is cached. There are three outcomes:
//
//	the object is                        lost         err         cached
//	intact                               nil          nil         yes
//	missing, damaged or inaccessible     the reason   nil         yes
//	unknown, because the store failed    nil          the error   no
func (r Repository) verify(ctx context.Context, o checkedObject) (lost, err error) {
	if found, cause := r.Verdicts.Find(o.path, o.stored); found {
		return cause, nil
	}

	err = o.read(ctx, nil)
	if err != nil && !IsLost(err) {
		return nil, fmt.Errorf("verify %s: %w", o.description, err)
	}
	r.Verdicts.Record(o.path, o.stored, err)
	return err, nil
}

// verifyBackup reports whether a restore could load the backup m. If not, it flags the backup as Suspect in c. It
// returns an error if the object store fails, and the backup is then neither usable nor flagged.
func (r Repository) verifyBackup(ctx context.Context, c *Catalog, m format.Manifest) (usable bool, _ error) {
	lost, err := r.verify(ctx, r.snapshotObject(m))
	if err != nil {
		return false, err
	}
	if lost == nil {
		return true, nil
	}

	c.setSuspect(map[string]bool{m.DataPath(): true})
	if errors.Is(lost, format.ErrDamaged) && !slices.Contains(c.damaged, m.Name) {
		c.damaged = append(c.damaged, m.Name)
	}
	return false, nil
}

// VerifyNewest verifies the objects that are needed to restore the end of b: the newest intact backup that the
// repository's recipients can decrypt, and the deltas after it. It holds one delta in memory at a time. lost describes
// the first unusable object that it finds, and err is set for other object store failures.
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

	// Verify the newest deltas first, because the last gap determines whether a new backup is needed.
	for _, d := range slices.Backward(b.Deltas) {
		if d.Suspect || d.Precedes(base) {
			continue
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if lost, err := r.verify(ctx, r.deltaObject(d)); lost != nil || err != nil {
			return lost, err
		}
	}
	return nil, nil
}

// CheckReadBack downloads and verifies a snapshot that was just uploaded. It returns an error if the object store
// denies access or returns different bytes, or if ctx is done. The backup must then be treated as failed.
func (r Repository) CheckReadBack(ctx context.Context, m format.Manifest) error {
	meter := r.Progress.Bytes("reading back", m.Bytes)
	defer meter.Done()

	err := r.snapshotObject(m).read(ctx, meter)
	switch {
	case err == nil:
		r.Verdicts.RecordUpload(m.DataPath(), r.Now())
	case isInaccessible(err), errors.Is(err, format.ErrDamaged), format.IsOtherFormat(err), ctx.Err() != nil:
		return fmt.Errorf("the new snapshot cannot be read back: %w", err)
	}
	// Other errors may be transient. No result is cached, so the leader and pruning will verify the snapshot later.
	return nil
}
