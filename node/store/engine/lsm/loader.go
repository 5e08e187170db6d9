package lsm

import (
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/store/engine"
)

const (
	// memTables is the size of a loaded table, in memtables.
	memTables = 2
	// syncBytes is the amount of table data that may be dirty in the page cache. Syncing a whole table in one burst
	// would delay the next sync of the Raft log on the same disk.
	syncBytes = 512 << 10
	// lowestLevel is the level into which an empty database ingests tables.
	lowestLevel = 6
)

// loader bulk-loads rows in key order. It writes tables to a directory next to the database, which then ingests them.
//
// The store's directory can hold several numbered Pebble databases, called generations, of which only one is in use. If
// the load is interrupted, the next start removes the table directory along with the unused generations.
type loader struct {
	db      db
	fs      vfs.FS
	dir     string
	options sstable.WriterOptions
	limit   int             // maximum size of a table's rows, in bytes
	writer  *sstable.Writer // writes the current table; nil if there is none
	bytes   int             // size of the rows in the current table
	paths   []string
	values  builder
}

var _ engine.Loader = (*loader)(nil)

func newLoader(d db) *loader {
	e := d.e
	options := e.options(func(error) {}) // only used for writing
	options.EnsureDefaults()
	writer := options.MakeWriterOptions(lowestLevel, Format.MaxTableFormat())
	// Keep values in the same blocks as their keys, where Pebble reports corruption with the file name. splitByKind
	// does the same for the tables that Pebble writes itself.
	writer.DisableValueBlocks = true

	return &loader{
		db:      d,
		fs:      e.opts.FS,
		dir:     e.path(generationName(d.number) + "-tables"),
		limit:   memTables * int(e.opts.MemTableBytes),
		options: writer,
		values:  builder{values: d.values, reserveBytes: e.opts.DiskFull.ReserveBytes},
	}
}

// Set writes the next row.
func (l *loader) Set(key, value []byte) error {
	if l.writer == nil {
		if err := l.begin(); err != nil {
			return err
		}
	}
	if err := l.writer.Set(key, value); err != nil {
		return err
	}

	l.bytes += len(key) + len(value)
	if l.bytes < l.limit {
		return nil
	}
	return l.seal()
}

// Append writes the next row to a value file if it can.
func (l *loader) Append(key, value []byte) error {
	added, err := l.values.add(key, value)
	if err != nil || added {
		return err
	}
	return l.Set(key, value)
}

func (l *loader) begin() error {
	if len(l.paths) == 0 {
		if err := l.fs.MkdirAll(l.dir, 0o755); err != nil {
			return err
		}
	}

	path := l.fs.PathJoin(l.dir, fmt.Sprintf("%06d.sst", len(l.paths)))
	f, err := l.fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}

	f = vfs.NewSyncingFile(f, vfs.SyncingFileOptions{BytesPerSync: syncBytes})
	l.writer, l.bytes = sstable.NewWriter(objstorageprovider.NewFileWritable(f), l.options), 0
	l.paths = append(l.paths, path)
	return nil
}

// seal finishes the current table and makes it durable.
func (l *loader) seal() error {
	if l.writer == nil {
		return nil
	}
	w := l.writer
	l.writer = nil
	return w.Close()
}

// Finish ingests the tables into the database.
func (l *loader) Finish() error {
	return errors.Join(l.ingest(), l.fs.RemoveAll(l.dir))
}

func (l *loader) ingest() error {
	if err := l.values.finish(); err != nil {
		return err
	}
	for _, f := range l.values.files {
		if err := l.Set(f.rowKey(), f.rowValue()); err != nil {
			return err
		}
	}
	if err := l.seal(); err != nil || len(l.paths) == 0 {
		return err
	}

	if err := l.db.Ingest(context.Background(), l.paths); err != nil {
		return err
	}
	if len(l.values.files) > 0 { // a load without value rows keeps the files that batches have written
		l.db.values.set.Store(newFileSet(l.values.files))
		l.values.files = nil
	}
	l.db.sizes.measure() // Size must never fall back to the size of the empty database
	return nil
}

// Close removes the tables and value files that were not ingested.
func (l *loader) Close() error {
	_ = l.seal() // its rows are discarded
	return errors.Join(l.values.discard(), l.fs.RemoveAll(l.dir))
}
