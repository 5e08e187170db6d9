package check

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/progress"
)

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
func objectsOf(r catalog.Repository, c *catalog.Catalog) []checkedObject {
	var all []checkedObject
	for _, b := range c.Branches {
		for _, m := range b.Backups {
			all = append(all, snapshotObject(r, m))
		}
		for _, d := range b.Deltas {
			all = append(all, deltaObject(r, d))
		}
	}

	slices.SortFunc(all, func(a, b checkedObject) int { return cmp.Compare(a.path, b.path) })
	return slices.CompactFunc(all, func(a, b checkedObject) bool { return a.path == b.path })
}

func snapshotObject(r catalog.Repository, m format.Manifest) checkedObject {
	read := func(ctx context.Context, meter *progress.Meter) error {
		return r.Read(ctx, m.DataPath(), func(in io.Reader) error {
			var start bytes.Buffer
			in = io.MultiReader(io.TeeReader(io.LimitReader(in, layoutBytes), &start), in)

			hash := sha256.New()
			out := io.MultiWriter(hash, meter, catalog.Interrupter(ctx))
			if _, err := io.Copy(out, io.LimitReader(in, m.Bytes+1)); err != nil {
				return err
			}
			if hex.EncodeToString(hash.Sum(nil)) != m.SHA256 {
				return format.ErrDamaged
			}
			return checkLayout(r, m, &start)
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
func checkLayout(r catalog.Repository, m format.Manifest, start io.Reader) error {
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

func deltaObject(r catalog.Repository, d format.Delta) checkedObject {
	read := func(ctx context.Context, meter *progress.Meter) error {
		defer meter.Add(int64(d.Bytes))
		_, err := r.Fetch(ctx, d)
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
func readAll(ctx context.Context, r catalog.Repository, objects []checkedObject, totalBytes int64) ([]error, error) {
	if len(objects) == 0 {
		return nil, nil
	}

	meter := r.Progress.Bytes("checking", totalBytes)
	defer meter.Done()

	lost := make([]error, len(objects))
	memory := semaphore.NewWeighted(catalog.ReadAheadBytes)
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(catalog.ParallelReads)
	for i, o := range objects {
		reads.Go(func() error {
			size := min(o.memoryBytes, catalog.ReadAheadBytes)
			if err := memory.Acquire(ctx, size); err != nil {
				return err
			}
			defer memory.Release(size)

			err := o.read(ctx, meter)
			if catalog.IsLost(err) {
				lost[i] = err
				return nil
			}
			return err
		})
	}
	return lost, reads.Wait()
}
