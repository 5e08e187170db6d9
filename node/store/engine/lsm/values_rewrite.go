package lsm

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/engine/valuefile"
)

// builder writes complete value files for a rewrite or a snapshot load. Nothing refers to them until finish returns.
type builder struct {
	values *values
	// reserveBytes is the disk space that must stay free.
	reserveBytes uint64

	pending valuefile.Pending
	writer  *valuefile.Writer // nil between two files
	files   []*file
}

// add adds a row, and reports whether a value file can hold it. Keys must ascend.
func (b *builder) add(key, value []byte) (added bool, err error) {
	added = b.pending.Add(key, value)
	if b.pending.Bytes() >= tableBufferBytes {
		err = b.write()
	}
	return added, err
}

// write writes the pending records.
func (b *builder) write() (err error) {
	v := b.values
	if b.pending.Bytes() == 0 {
		return nil
	}
	defer b.pending.Reset()

	v.opts.Work.Add(1)
	if err := checkFree(v.opts.FS, v.dir, b.reserveBytes); err != nil {
		return err
	}
	if b.writer == nil {
		if b.writer, err = v.create(true); err != nil {
			return err
		}
		b.files = append(b.files, &file{File: b.writer.File})
	}

	if err := b.writer.Append(&b.pending); err != nil || !v.isFull(b.writer.Extent()) {
		return err
	}
	return b.seal()
}

// seal completes the current file and syncs it.
func (b *builder) seal() error {
	w := b.writer
	if w == nil {
		return nil
	}

	b.writer = nil
	return cmp.Or(w.Seal(), w.Sync(), w.Close())
}

// finish makes all files durable.
func (b *builder) finish() error {
	if err := cmp.Or(b.write(), b.seal()); err != nil || len(b.files) == 0 {
		return err
	}
	return b.values.directory.Sync()
}

// discard removes the files.
func (b *builder) discard() (err error) {
	if b.writer != nil {
		_ = b.writer.Close() // its content does not matter
		b.writer = nil
	}

	for _, f := range b.files {
		err = errors.Join(err, b.values.cache.Remove(f.File))
	}
	b.files = nil
	return err
}

// rewrite replaces adjacent files of set by files without the records that no snapshot has any more.
func (v *values) rewrite(ctx context.Context, set *fileSet, inputs []*file) (err error) {
	output := builder{values: v, reserveBytes: v.opts.DiskFull.ReserveBytes / manifestShare}
	defer func() { err = errors.Join(err, output.discard()) }()

	rows := v.db.NewBatch()
	defer rows.Close()

	for _, f := range inputs {
		dropped, err := v.copyLive(ctx, set, f, &output, rows)
		if err != nil {
			f.garbage.damaged = errors.Is(err, engine.ErrCorrupt)
			return err
		}
		f.garbage.dropped = dropped
	}
	if err := output.finish(); err != nil {
		return err
	}

	v.committing.Lock()
	defer v.committing.Unlock()
	if v.set.Load() != set {
		return nil // the inputs have been dropped, and their keys may be in use again
	}

	outputs := output.files
	output.files = nil
	return v.replace(set, inputs, outputs, rows)
}

// copyLive adds the records of f that a snapshot may still read to output. It adds the deletion of the other records'
// markers to rows, and returns the size of these records.
func (v *values) copyLive(
	ctx context.Context,
	set *fileSet,
	f *file,
	output *builder,
	rows *pebble.Batch,
) (dropped int64, err error) {
	markers, err := v.oldestRows(set, f)
	if err != nil {
		return 0, err
	}
	defer markers.Close()

	in, err := v.cache.FS.Open(f.Path)
	if err != nil {
		return 0, openError(err)
	}
	defer in.Close()

	markers.First()
	err = valuefile.Scan(f.File, in, func(row valuefile.Row) error {
		isDeleted, err := deleteMarkersUpTo(markers, row.Key(), rows)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		if isDeleted {
			dropped += row.Bytes()
			return nil
		}

		value, err := row.Value()
		if err == nil {
			_, err = output.add(row.Key(), value)
		}
		return err
	})
	return dropped, err
}

// oldestRows returns an iterator over Pebble's rows in the key range of f, in the oldest state that may read f.
func (v *values) oldestRows(set *fileSet, f *file) (*pebble.Iterator, error) {
	// The lock keeps the snapshot open, and makes any new snapshot at least as new as the iterator.
	v.snapshots.Lock()
	defer v.snapshots.Unlock()

	var oldest pebble.Reader = v.db
	if s := v.oldestSnapshotLocked(set, f); s != nil {
		oldest = s.Snapshot
	}
	return oldest.NewIter(&pebble.IterOptions{LowerBound: f.Extent().First, UpperBound: successor(f.Extent().Last)})
}

// deleteMarkersUpTo moves markers past key, and adds the deletion of each marker to rows. It reports whether key has a
// marker.
func deleteMarkersUpTo(markers *pebble.Iterator, key []byte, rows *pebble.Batch) (isDeleted bool, err error) {
	for ; markers.Valid() && bytes.Compare(markers.Key(), key) <= 0; markers.Next() {
		if !isMarker(markers.Key(), markers.Value()) {
			continue
		}

		isDeleted = bytes.Equal(markers.Key(), key)
		if err := rows.Delete(markers.Key(), nil); err != nil {
			return false, err
		}
	}
	return isDeleted, markCorruption(markers.Error())
}

// replace commits rows together with the replacement of inputs by outputs. The caller holds v.committing.
func (v *values) replace(set *fileSet, inputs, outputs []*file, rows *pebble.Batch) (err error) {
	// Records that were deleted after the oldest snapshot have been copied. Their places are unknown, so they count
	// evenly towards the outputs. What was droppable is subtracted in any case, because it includes the deleted rows
	// that were in Pebble, and would otherwise cause one rewrite after another.
	var copiedDead int64
	for _, f := range inputs {
		copiedDead += max(f.dead-max(f.garbage.dropped, f.garbage.droppable), 0)
		err = errors.Join(err, rows.Delete(f.rowKey(), nil))
	}
	total, _ := sumGarbage(outputs)
	for _, f := range outputs {
		f.dead = int64(min(float64(copiedDead)/float64(total), 1) * float64(f.Extent().Bytes))
		f.lastDeletion = v.commits
		err = errors.Join(err, rows.Set(f.rowKey(), f.rowValue(), nil))
	}
	if err != nil {
		return err
	}

	// No snapshot can be taken between these two steps. It would have the old records without their markers.
	files := set.files()
	at := slices.Index(files, inputs[0])
	set.list.Store(new(slices.Concat(files[:at], outputs, files[at+len(inputs):])))
	if err := rows.Commit(pebble.NoSync); err != nil {
		return err
	}

	v.collector.retire(nil, inputs)
	return nil
}
