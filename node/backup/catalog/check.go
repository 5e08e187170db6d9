package catalog

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/progress"
)

// Findings are the result of Check. Each is a sentence.
type Findings struct {
	// Problems are objects that are missing, damaged or inaccessible.
	Problems []string
	// Warnings are objects that a restore ignores.
	Warnings []string
	// Objects is the number of snapshots and deltas. The checksums of Read of them were compared.
	Objects, Read int
}

// ReadEverything makes Check compare all checksums.
const ReadEverything = math.MaxInt64

// minObjectCost is what Check counts for reading a small object, in bytes: a request takes about as long as these.
const minObjectCost = 64 << 10

// Check finds missing, damaged and inaccessible objects. It compares all sizes, opens all snapshots, and compares the
// checksums of as many of the newest objects as fit into readBytes. It needs no private key. It cannot notice that the
// newest delta is gone. The branches of the catalogs no longer count on the objects that it has found. Errors come
// from the store.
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

	lost := map[string]bool{}
	for i, o := range selected {
		lost[o.path] = errs[i] != nil
		switch {
		case errs[i] != nil:
			findings.Problems = append(findings.Problems, fmt.Sprintf("%s: %v", o.description, errs[i]))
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

// manifestDelay is the time after which a snapshot without a manifest is no longer taken for a backup that is being
// verified.
const manifestDelay = time.Hour

// addFindings adds what the listing itself shows.
func (c *Catalog) addFindings(f *Findings, now time.Time) {
	if c.unlisted != nil {
		f.Problems = append(f.Problems, fmt.Sprintf("cluster %s: %v", c.Cluster, c.unlisted))
	}
	for _, u := range c.unreadable {
		f.Problems = append(f.Problems, fmt.Sprintf("manifest of backup %s: %v", u.name, u.err))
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
	if c.unknownDelta.Name != "" {
		f.Warnings = append(f.Warnings, c.describeUnknownDelta())
	}
	for _, o := range c.orphans {
		missing := fmt.Sprintf("the manifest of backup %s of cluster %s is missing",
			format.BackupOfData(o.Name), c.Cluster)
		switch {
		case !format.IsSnapshot(o.Name):
		case now.Sub(o.Modified) > manifestDelay:
			f.Problems = append(f.Problems, missing)
		default:
			f.Warnings = append(f.Warnings, missing+", unless that backup is still running")
		}
	}
}

// missingDeltas describes the deltas that others continue, but that are neither listed nor pruned.
func (b *Branch) missingDeltas() []string {
	listed := map[uint32]bool{}
	for _, s := range b.Deltas {
		listed[s.ID()] = true
	}
	// Pruning deletes from the beginning, up to the oldest backup of a schedule.
	prunedUpTo := int64(0)
	if i := slices.IndexFunc(b.Backups, func(m format.Manifest) bool { return m.Schedule != "" }); i >= 0 {
		prunedUpTo = b.Backups[i].Revision
	}

	var missing []string
	for _, s := range b.OwnDeltas() {
		if s.Previous != 0 && !listed[s.Previous] && s.Start.Revision > prunedUpTo {
			missing = append(missing, fmt.Sprintf(
				"archive of branch %s: the delta that ends at revision %d is missing",
				b.ID, s.Start.Revision))
		}
	}
	return missing
}

// checkedObject is a snapshot or a delta.
type checkedObject struct {
	path        string
	description string
	bytes       int64
	stored      time.Time
	suspect     bool
	// memoryBytes is how much of the object read holds in memory.
	memoryBytes int64
	read        func(context.Context, *progress.Meter) error
}

// objectsOf returns each snapshot and delta of a catalog once.
func (r Repository) objectsOf(c *Catalog) []checkedObject {
	var all []checkedObject
	for _, b := range c.Branches {
		for _, m := range b.Backups {
			all = append(all, r.snapshotObject(m))
		}
		for _, s := range b.Deltas {
			all = append(all, r.deltaObject(s))
		}
	}

	slices.SortFunc(all, func(a, b checkedObject) int { return cmp.Compare(a.path, b.path) })
	return slices.CompactFunc(all, func(a, b checkedObject) bool { return a.path == b.path })
}

func (r Repository) snapshotObject(m format.Manifest) checkedObject {
	read := func(ctx context.Context, meter *progress.Meter) error {
		return r.Read(ctx, m.DataPath(), func(in io.Reader) error {
			hash := sha256.New()
			out := io.MultiWriter(hash, meter, Interrupter(ctx))
			if _, err := io.Copy(out, io.LimitReader(in, m.Bytes+1)); err != nil {
				return err
			}
			if hex.EncodeToString(hash.Sum(nil)) != m.SHA256 {
				return format.ErrDamaged
			}
			return nil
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

// Interrupter returns a writer that discards its input, and fails once ctx has ended. A download from a directory needs
// it, because reading a file does not stop when ctx ends.
func Interrupter(ctx context.Context) io.Writer { return interrupter{ctx} }

type interrupter struct{ ctx context.Context }

func (i interrupter) Write(p []byte) (int, error) { return len(p), i.ctx.Err() }

func (r Repository) deltaObject(s format.Delta) checkedObject {
	read := func(ctx context.Context, meter *progress.Meter) error {
		defer meter.Add(int64(s.Bytes))
		_, err := r.fetch(ctx, s)
		return err
	}

	return checkedObject{
		path:        s.Path,
		description: fmt.Sprintf("delta that ends at revision %d", s.End.Revision),
		bytes:       int64(s.Bytes),
		stored:      s.Stored,
		suspect:     s.Suspect,
		memoryBytes: int64(s.Bytes),
		read:        read,
	}
}

// selectNewest returns the suspect objects, and the newest others that fit into a budget of bytes. It also returns
// their size.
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

// readAll reads objects, and returns the error of each one that is lost. Other errors end it.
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
			bytes := min(o.memoryBytes, readAheadBytes)
			if err := memory.Acquire(ctx, bytes); err != nil {
				return err
			}
			defer memory.Release(bytes)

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
