package catalog

import (
	"crypto/sha256"
	"maps"
	"sync"
	"time"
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
	c.SetSuspect(lost)

	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.byObject, func(key objectKey, result verdict) bool {
		isNew := !result.listed && MayAwaitManifest(result.stored, now)
		return !listed[key] && !isNew
	})
}

// manifestDelay is how long a new snapshot may lack its manifest, because the backup is still being verified. After
// this time, the manifest counts as missing.
const manifestDelay = time.Hour

// MayAwaitManifest reports whether a snapshot that was stored at the given time may belong to a running backup.
func MayAwaitManifest(stored, now time.Time) bool { return now.Sub(stored) <= manifestDelay }
