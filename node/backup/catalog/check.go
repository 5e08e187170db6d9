package catalog

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/progress"
)

// This file checks a backup location for damage. A Catalog lists the objects of one cluster, grouped into branches. A
// backup consists of a snapshot and a manifest that describes it. An object is "suspect" if the listing shows a wrong
// size for it, or if it has failed verification.

// Findings is the result of Check.
type Findings struct {
	// Problems has a sentence for each object that is missing, damaged, inaccessible or in the format of another
	// release. OtherFormats is the number of problems of the last kind.
	Problems     []string
	OtherFormats int
	// Warnings has sentences about objects that a restore ignores.
	Warnings []string
	// Objects is the total number of snapshots and deltas. Read is the number whose checksums were verified.
	Objects, Read int
	// ReadSnapshots holds the paths of the snapshots whose checksums were verified. The others are unchecked.
	ReadSnapshots []string
}

// addUnusable records that the described object cannot be used because of err.
func (f *Findings) addUnusable(description string, err error) {
	f.Problems = append(f.Problems, fmt.Sprintf("%s: %v", description, err))
	if format.IsOtherFormat(err) {
		f.OtherFormats++
	}
}

// ReadEverything is the value of readBytes that makes Check verify all checksums.
const ReadEverything = math.MaxInt64

// minObjectCost is the minimum number of bytes that Check charges to its budget for an object. A request takes about as
// long as transferring this many bytes.
const minObjectCost = 64 << 10

// Check searches the catalogs for missing, damaged and inaccessible objects, and flags them as Suspect. It compares the
// sizes of all objects, opens all snapshots, and verifies the checksums of the newest objects until it has downloaded
// readBytes.
//
// What another process prunes meanwhile is not a problem. If Check notices that, it updates the catalog's branches.
//
// Check needs no private key. It cannot detect that the newest delta is missing. It returns an error if the object
// store fails.
func (r Repository) Check(ctx context.Context, all []*Catalog, readBytes int64) (Findings, error) {
	var findings Findings
	var objects []checkedObject
	for _, c := range all {
		if err := r.probeSnapshots(ctx, c); err != nil {
			return Findings{}, err
		}
		objects = append(objects, r.objectsOf(c)...)
	}

	selected, totalBytes := selectNewest(objects, readBytes)
	findings.Objects = len(objects)
	findings.Read = len(selected)

	errs, err := r.readAll(ctx, selected, totalBytes)
	if err != nil {
		return Findings{}, err
	}

	// The download overrides the listing: an object that looked suspect, but was read intact, is no longer suspect.
	lost := map[string]bool{}
	unusable := map[string]error{}
	for i, o := range selected {
		lost[o.path] = errs[i] != nil
		unusable[o.path] = errs[i]
	}

	deleted := map[string]bool{}
	for _, c := range all {
		later, err := r.recheck(ctx, c, unusable)
		if err != nil {
			return Findings{}, err
		}
		c.addFindings(&findings, later, r.Now())

		// The caller may still have a route through the first listing. Pruned objects are not flagged there, so that a
		// restore fails with ErrMissing instead of finding an unexplained gap.
		gone := later.deletedSince(c)
		for path := range gone {
			deleted[path] = errors.Is(unusable[path], ErrMissing)
			lost[path] = lost[path] && !deleted[path]
		}
		c.setSuspect(lost)
		if len(gone) > 0 {
			later.setSuspect(lost)
			c.Branches = later.Branches
		}
	}

	for i, o := range selected {
		if format.IsSnapshot(o.path) {
			findings.ReadSnapshots = append(findings.ReadSnapshots, o.path)
		}

		switch {
		case deleted[o.path]:
			findings.Objects--
			findings.Read--
		case errs[i] != nil:
			findings.addUnusable(o.description, errs[i])
		case o.suspect:
			findings.Warnings = append(findings.Warnings,
				fmt.Sprintf("%s was overwritten, but the bucket has kept its original version", o.description))
		}
	}
	return findings, nil
}

// manifestDelay is how long a new snapshot may lack its manifest, because the backup is still being verified. After
// this time, the manifest counts as missing.
const manifestDelay = time.Hour

// mayAwaitManifest reports whether a snapshot that was stored at the given time may belong to a running backup.
func mayAwaitManifest(stored, now time.Time) bool { return now.Sub(stored) <= manifestDelay }

// addFindings adds the problems and warnings that are evident from the listing alone. It reports an object as
// missing only if later, the result of recheck, agrees.
func (c *Catalog) addFindings(f *Findings, later *Catalog, now time.Time) {
	if c.listErr != nil {
		f.Problems = append(f.Problems, fmt.Sprintf("cluster %s: %v", c.Cluster, c.listErr))
	}
	for _, u := range c.unreadable {
		f.addUnusable("manifest of backup "+u.name, u.err)
	}
	f.Problems = append(f.Problems, c.recordedProblems()...)
	stillMissing := later.missingFromListing(now)
	for _, problem := range c.missingFromListing(now) {
		if slices.Contains(stillMissing, problem) {
			f.Problems = append(f.Problems, problem)
		}
	}

	f.Warnings = append(f.Warnings, c.DescribeIgnored()...)
	f.Warnings = append(f.Warnings, c.unfinishedOperations(now)...)
}

// missingFromListing describes the deltas, backups and manifests that the listing should contain, but does not.
func (c *Catalog) missingFromListing(now time.Time) (problems []string) {
	for _, b := range c.Branches {
		problems = append(problems, b.missingDeltas()...)
		if len(b.Backups) == 0 {
			problems = append(problems, fmt.Sprintf("branch %s has no backup on which its archive can be replayed: "+
				"take a backup, or delete the directory %s if you no longer need that cluster", b.ID, c.Cluster))
		}
	}
	return append(problems, c.missingManifests(now)...)
}

// missingManifests describes the snapshots that have lost their manifests. The other orphans are temporary files, or
// belong to unfinishedOperations.
func (c *Catalog) missingManifests(now time.Time) (problems []string) {
	for _, o := range c.orphans {
		if format.IsSnapshot(o.Name) && !c.hasTombstone(o) && !mayAwaitManifest(o.Modified, now) {
			problems = append(problems, c.describeMissingManifest(o))
		}
	}
	return problems
}

// unfinishedOperations describes the snapshots that have no manifest because their backups are being deleted, or may
// still be running.
func (c *Catalog) unfinishedOperations(now time.Time) (warnings []string) {
	for _, o := range c.orphans {
		switch {
		case !format.IsSnapshot(o.Name):
		case c.hasTombstone(o):
			warnings = append(warnings, fmt.Sprintf(
				"the deletion of backup %s of cluster %s is running or was interrupted: its snapshot %s remains",
				format.BackupOfData(o.Name), c.Cluster, o.Name))
		case mayAwaitManifest(o.Modified, now):
			warnings = append(warnings, c.describeMissingManifest(o)+", unless that backup is still running")
		}
	}
	return warnings
}

func (c *Catalog) describeMissingManifest(snapshot objectstore.Object) string {
	return fmt.Sprintf("the manifest of backup %s of cluster %s is missing",
		format.BackupOfData(snapshot.Name), c.Cluster)
}

// missingDeltas describes each delta that a later delta refers to as its predecessor, but that is not listed and was
// not pruned.
func (b *Branch) missingDeltas() []string {
	listed := map[uint32]bool{}
	for _, d := range b.Deltas {
		listed[d.ID()] = true
	}
	prunedUpTo := b.prunedUpTo()

	var missing []string
	for _, d := range b.OwnDeltas() {
		if d.Previous != 0 && !listed[d.Previous] && d.Start.Revision > prunedUpTo {
			missing = append(missing, fmt.Sprintf(
				"archive of branch %s: the delta that ends at revision %d is missing",
				b.ID, d.Start.Revision))
		}
	}
	return missing
}

// checkedObject is a snapshot or a delta whose checksum can be verified.
type checkedObject struct {
	path        string
	description string
	bytes       int64
	stored      time.Time
	suspect     bool
	// memoryBytes is the amount of memory that read uses for the object's content.
	memoryBytes int64
	// read downloads the object and verifies its checksum.
	read func(context.Context, *progress.Meter) error
}

// objectsOf returns the snapshots and deltas in c. An object that several branches share is returned only once.
func (r Repository) objectsOf(c *Catalog) []checkedObject {
	var all []checkedObject
	for _, b := range c.Branches {
		for _, m := range b.Backups {
			all = append(all, r.snapshotObject(m))
		}
		for _, d := range b.Deltas {
			all = append(all, r.deltaObject(d))
		}
	}

	slices.SortFunc(all, func(a, b checkedObject) int { return cmp.Compare(a.path, b.path) })
	return slices.CompactFunc(all, func(a, b checkedObject) bool { return a.path == b.path })
}

func (r Repository) snapshotObject(m format.Manifest) checkedObject {
	read := func(ctx context.Context, meter *progress.Meter) error {
		return r.Read(ctx, m.DataPath(), func(in io.Reader) error {
			var start bytes.Buffer
			in = io.MultiReader(io.TeeReader(io.LimitReader(in, layoutBytes), &start), in)

			hash := sha256.New()
			out := io.MultiWriter(hash, meter, Interrupter(ctx))
			if _, err := io.Copy(out, io.LimitReader(in, m.Bytes+1)); err != nil {
				return err
			}
			if hex.EncodeToString(hash.Sum(nil)) != m.SHA256 {
				return format.ErrDamaged
			}
			return r.checkLayout(m, &start)
		})
	}

	return checkedObject{
		path:        m.DataPath(),
		description: "backup " + m.Name,
		bytes:       m.Bytes,
		stored:      m.DataStored,
		suspect:     m.Suspect,
		read:        read,
	}
}

// layoutBytes is how much of a stored snapshot is enough to decrypt and decompress its first pages.
const layoutBytes = 256 << 10

// checkLayout returns format.ErrUnknownFormat if start, the beginning of the backup's intact snapshot, shows that a
// restore could not load it. Without the private key for an encrypted snapshot, it has to rely on Manifest.Version.
func (r Repository) checkLayout(m format.Manifest, start io.Reader) error {
	err := r.Keys.Decode(m.Data, start, func(content io.Reader) error {
		if etcdfile.HasUnknownLayout(content) {
			return format.ErrUnknownFormat
		}
		return nil
	})
	if errors.Is(err, format.ErrUnknownFormat) {
		return err
	}
	return nil
}

// Interrupter returns a writer that discards its input, and fails once ctx is done. Add it to a copy from a local
// directory, because file reads do not observe the context.
func Interrupter(ctx context.Context) io.Writer { return interrupter{ctx} }

type interrupter struct{ ctx context.Context }

func (i interrupter) Write(p []byte) (int, error) { return len(p), i.ctx.Err() }

func (r Repository) deltaObject(d format.Delta) checkedObject {
	read := func(ctx context.Context, meter *progress.Meter) error {
		defer meter.Add(int64(d.Bytes))
		_, err := r.fetch(ctx, d)
		return err
	}

	return checkedObject{
		path:        d.Path,
		description: fmt.Sprintf("delta that ends at revision %d", d.End.Revision),
		bytes:       int64(d.Bytes),
		stored:      d.Stored,
		suspect:     d.Suspect,
		memoryBytes: int64(d.Bytes),
		read:        read,
	}
}

// selectNewest returns all suspect objects, plus the newest other objects that fit into budget bytes. It also returns
// the total size of the selected objects.
func selectNewest(objects []checkedObject, budget int64) (selected []checkedObject, totalBytes int64) {
	slices.SortStableFunc(objects, func(a, b checkedObject) int { return b.stored.Compare(a.stored) })
	for _, o := range objects {
		cost := max(o.bytes, minObjectCost)
		switch {
		case cost <= budget:
			budget -= cost
		case !o.suspect:
			continue
		}
		selected = append(selected, o)
		totalBytes += o.bytes
	}
	return selected, totalBytes
}

// readAll verifies the objects in parallel. The returned slice has an error at the index of each object that is
// unusable (see IsLost). Any other error aborts readAll.
func (r Repository) readAll(ctx context.Context, objects []checkedObject, totalBytes int64) ([]error, error) {
	if len(objects) == 0 {
		return nil, nil
	}

	meter := r.Progress.Bytes("checking", totalBytes)
	defer meter.Done()

	lost := make([]error, len(objects))
	memory := semaphore.NewWeighted(readAheadBytes)
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(parallelReads)
	for i, o := range objects {
		reads.Go(func() error {
			size := min(o.memoryBytes, readAheadBytes)
			if err := memory.Acquire(ctx, size); err != nil {
				return err
			}
			defer memory.Release(size)

			err := o.read(ctx, meter)
			if IsLost(err) {
				lost[i] = err
				return nil
			}
			return err
		})
	}
	return lost, reads.Wait()
}
