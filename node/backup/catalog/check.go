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
	"raftsman.dev/node/backup/progress"
)

// This file checks a backup location for damage. A Catalog lists the objects of one cluster, grouped into branches
// (histories of that cluster). A backup consists of a snapshot and a manifest that describes it. A delta is an archive
// object with the changes in a range of revisions. An object is "suspect" if the listing shows a wrong size for it, or
// if it has failed verification.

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
// Check needs no private key. It cannot detect that the newest delta is missing. It returns an error if the object
// store fails.
func (r Repository) Check(ctx context.Context, all []*Catalog, readBytes int64) (Findings, error) {
	var findings Findings
	var objects []checkedObject
	for _, c := range all {
		if err := r.probeSnapshots(ctx, c); err != nil {
			return Findings{}, err
		}
		c.addFindings(&findings, r.Now())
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
	for i, o := range selected {
		lost[o.path] = errs[i] != nil
		switch {
		case errs[i] != nil:
			findings.addUnusable(o.description, errs[i])
		case o.suspect:
			findings.Warnings = append(findings.Warnings,
				fmt.Sprintf("%s was overwritten, but the bucket has kept its original version", o.description))
		}
	}
	for _, c := range all {
		c.setSuspect(lost)
	}
	return findings, nil
}

// manifestDelay is how long a new snapshot may lack its manifest, because the backup is still being verified. After
// this time, the manifest counts as missing.
const manifestDelay = time.Hour

// addFindings adds the problems and warnings that are evident from the listing alone.
func (c *Catalog) addFindings(f *Findings, now time.Time) {
	if c.listErr != nil {
		f.Problems = append(f.Problems, fmt.Sprintf("cluster %s: %v", c.Cluster, c.listErr))
	}
	for _, u := range c.unreadable {
		f.addUnusable("manifest of backup "+u.name, u.err)
	}
	for _, b := range c.Branches {
		f.Problems = append(f.Problems, b.missingDeltas()...)
		if len(b.Backups) == 0 {
			f.Problems = append(f.Problems, fmt.Sprintf("branch %s has no backup on which its archive can be replayed",
				b.ID))
		}
	}

	for _, m := range c.untrusted {
		f.Warnings = append(f.Warnings, fmt.Sprintf("backup %s of cluster %s is ignored: it fails verification, and %s",
			m.Name, c.Cluster, describeSigner(m)))
	}
	if c.untrustedDeltas > 0 {
		f.Warnings = append(f.Warnings, fmt.Sprintf("%d deltas of cluster %s are ignored: they fail verification",
			c.untrustedDeltas, c.Cluster))
	}
	f.Warnings = append(f.Warnings, c.describeUnknown(time.Time{})...)
	// An orphan is an object in the snapshot directory that belongs to no manifest.
	for _, o := range c.orphans {
		missing := fmt.Sprintf("the manifest of backup %s of cluster %s is missing",
			format.BackupOfData(o.Name), c.Cluster)
		switch {
		// A temporary file from an unfinished upload is not expected to have a manifest.
		case !format.IsSnapshot(o.Name):
		case now.Sub(o.Modified) > manifestDelay:
			f.Problems = append(f.Problems, missing)
		default:
			f.Warnings = append(f.Warnings, missing+", unless that backup is still running")
		}
	}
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
