package lsm

import (
	"bytes"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/engine/valuefile"
	"raftsman.dev/node/wait"
)

// batch is a Pebble batch together with the changes to the value files.
type batch struct {
	*pebble.Batch
	values *values
	sizes  *sizeMeter

	appended *valuefile.Pending // nil until the first Append
	deleted  []deletion
	dropsAll bool // DeleteKind has deleted all value rows
}

// deletion is a deleted row within the key range of a value file.
type deletion struct {
	key   []byte
	bytes int64
}

func (b *batch) Set(key, value []byte) error { return b.Batch.Set(key, value, nil) }

func (b *batch) Append(key, value []byte) error {
	if b.appended == nil {
		b.appended = b.values.pending.Get().(*valuefile.Pending)
	}

	previous := b.appended.LastKey()
	if previous == nil {
		previous = *b.values.set.Load().end.Load()
	}
	if bytes.Compare(key, previous) > 0 && b.appended.Add(key, value) {
		return nil
	}
	return b.Set(key, value)
}

func (b *batch) Delete(key []byte) error {
	if b.isInFiles(key) {
		return b.markDeleted(key, 0)
	}
	return b.Batch.Delete(key, nil)
}

func (b *batch) DeleteSized(key []byte, valueBytes int) error {
	if b.isInFiles(key) {
		return b.markDeleted(key, valueBytes)
	}
	return b.Batch.DeleteSized(key, uint32(valueBytes), nil)
}

// isInFiles reports whether a value file may have the row.
func (b *batch) isInFiles(key []byte) bool {
	return !b.dropsAll && b.values.set.Load().covering(key) != nil
}

// markDeleted writes a marker, which hides the row wherever it is stored.
func (b *batch) markDeleted(key []byte, valueBytes int) error {
	b.deleted = append(b.deleted, deletion{bytes.Clone(key), valuefile.RecordBytes(key, valueBytes)})
	return b.Set(key, nil)
}

func (b *batch) DeleteKind(kind byte) error {
	err := b.DeleteRange([]byte{kind}, []byte{kind + 1}, nil)
	if kind != engine.ValueKind {
		return err
	}

	b.releaseAppended()
	b.deleted = nil
	b.dropsAll = true
	return errors.Join(err, b.DeleteRange([]byte{fileKind}, []byte{fileKind + 1}, nil))
}

func (b *batch) Commit() error {
	appends := b.appended != nil && b.appended.Bytes() > 0
	if !appends && len(b.deleted) == 0 && !b.dropsAll {
		return b.commitRows()
	}

	v := b.values
	if appends {
		if err := v.throttle(); err != nil {
			return err
		}
	}

	v.committing.Lock()
	defer v.committing.Unlock()
	v.commits++

	previous := v.set.Load()
	if b.dropsAll {
		v.finishAppending()
		v.set.Store(newFileSet(nil))
	}
	if appends {
		if err := v.appendOrSet(b); err != nil {
			return err
		}
	}
	if err := errors.Join(v.countDeletions(b), b.commitRows()); err != nil {
		return err
	}

	if b.dropsAll {
		v.collector.retire(previous, previous.files())
	}
	return nil
}

// commitRows commits the rows in Pebble.
func (b *batch) commitRows() error {
	bytes := b.Len() // Pebble takes the content of a large batch away
	err := b.Batch.Commit(pebble.NoSync)
	b.sizes.committed.Add(int64(bytes))
	return err
}

func (b *batch) Close() error {
	b.releaseAppended()
	return b.Batch.Close()
}

func (b *batch) releaseAppended() {
	if b.appended != nil {
		b.appended.Reset()
		b.values.pending.Put(b.appended)
		b.appended = nil
	}
}

// appender is the state of the file to which batches append.
type appender struct {
	writer *valuefile.Writer // nil if there is no such file
	file   *file

	// checkedBytes is how much may be appended before the disk reserve is checked again.
	checkedBytes int
	// unflushedBytes is how much was appended since the last request for a flush.
	unflushedBytes int64
}

// appendOrSet writes the rows of Batch.Append to the newest file, and adds the file's new extent to the batch.
//
// If disk space or file descriptors are short, it sets the rows in Pebble instead. Waiting would also stop the commands
// that free space, whereas the memtables can take the rows meanwhile.
func (v *values) appendOrSet(b *batch) error {
	err := v.append(b.appended)
	if err == nil {
		return b.Set(v.appender.file.rowKey(), v.appender.file.rowValue())
	}
	if !isShortage(err) {
		return err
	}

	for key, value := range b.appended.Rows() {
		if err := b.Set(key, value); err != nil {
			return err
		}
	}
	return nil
}

// append writes records to the newest file, and makes them readable. After an error, that file takes no more records.
func (v *values) append(records *valuefile.Pending) (err error) {
	a := &v.appender
	a.checkedBytes -= records.Bytes()
	if a.checkedBytes < 0 {
		if err := checkFree(v.opts.FS, v.dir, v.opts.DiskFull.ReserveBytes+uint64(records.Bytes())); err != nil {
			return err
		}
		a.checkedBytes = reserveCheckBytes
	}

	if a.writer != nil && v.isFull(a.writer.Extent()) {
		v.finishAppending()
	}
	if a.writer == nil {
		if a.writer, err = v.create(false); err != nil {
			return err
		}
		a.file = &file{File: a.writer.File}
	}

	isNew := a.writer.Extent().Records == 0
	bytes := int64(records.Bytes())
	if err := a.writer.Append(records); err != nil {
		return errors.Join(err, v.abandon(isNew))
	}
	v.syncer.wrote(a.writer, bytes, isNew, v.opts.MemTableBytes)

	set := v.set.Load()
	if isNew {
		set.list.Store(new(append(slices.Clip(set.files()), a.file)))
	}
	set.end.Store(&a.writer.Extent().Last)

	// Without the values, the memtables fill slowly. A start would have to replay much of the log.
	a.unflushedBytes += bytes
	if a.unflushedBytes >= v.fileBytes {
		a.unflushedBytes = 0
		v.collector.requestFlush()
	}
	return nil
}

// abandon ends the newest file after a failed write, and removes it if it has no records.
func (v *values) abandon(isEmpty bool) error {
	if !isEmpty {
		v.finishAppending()
		return nil
	}

	w := v.appender.writer
	v.appender.writer = nil
	v.appender.file = nil
	return errors.Join(w.Close(), v.cache.Remove(w.File))
}

// finishAppending seals the newest file, if there is one. The next append starts a new file.
func (v *values) finishAppending() {
	a := &v.appender
	if a.writer == nil {
		return
	}

	_ = a.writer.Seal() // readers rebuild a missing index
	v.syncer.finish(a.writer)
	a.writer = nil
	a.file = nil
}

// countDeletions adds the batch's deletions to their files, and the changed rows of these files to the batch.
func (v *values) countDeletions(b *batch) (err error) {
	var changed []*file
	for _, d := range b.deleted {
		// Look the file up again, because the collector may have replaced it since the call of Delete.
		f := v.set.Load().covering(d.key)
		if f == nil {
			continue
		}

		f.dead = min(f.dead+d.bytes, f.Extent().Bytes)
		if f.lastDeletion != v.commits {
			f.lastDeletion = v.commits
			changed = append(changed, f)
		}
	}

	for _, f := range changed {
		err = errors.Join(err, b.Set(f.rowKey(), f.rowValue()))
		wait.Wake(v.collector.wake)
	}
	return err
}
