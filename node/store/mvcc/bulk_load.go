package mvcc

import (
	"slices"

	"raftsman.dev/node/disk/extsort"
	"raftsman.dev/node/store/engine"
)

// BulkLoad writes the first keys of an empty store, without history. It must be closed.
//
// A backup has its keys in revision order, which is a random order for the engine. Written in batches, each version row
// would be inserted into a memtable and then rewritten by several compactions, and almost every key would update a
// different region. A bulk load sorts the rows instead, so that the engine writes each row once, and each region is
// created with its final count.
//
// Value rows are not part of the sort, because revision order is their stored order. They are the only writes that the
// batch may hold or commit until Finish. The State of such a commit already counts the keys, so the store is not valid
// until the first commit after Finish.
type BulkLoad struct {
	b     *Batch
	rows  *extsort.Collector
	bytes int64
	buf   []byte // scratch
}

const (
	// tableRowOverhead is about how many bytes a row takes in a table besides its key and value.
	tableRowOverhead = 24
	// bulkStepBytes is how much a bulk load writes between two checks of the disk space.
	bulkStepBytes = 1 << 20
	// bulkRegionRows is the number of region rows in one engine batch, which has at most about 1 MiB.
	bulkRegionRows = 128
)

// BeginBulkLoad starts a bulk load. No key may have been written to the store or to the batch.
func (b *Batch) BeginBulkLoad(sorting extsort.Resources) *BulkLoad {
	return &BulkLoad{b: b, rows: extsort.NewCollector(sorting)}
}

// Bytes returns about how much disk space Finish needs for its tables.
func (l *BulkLoad) Bytes() int64 { return l.bytes }

// Fits reports whether the sort has room for the rows of kv, whose value need not be separated yet.
func (l *BulkLoad) Fits(kv *KeyValue) bool {
	const metadataBytes = 128
	keyBytes := 3 * len(kv.Key) // escaped in the version row, and once more in the attachment row
	return l.rows.Fits(keyBytes + metadataBytes + min(len(kv.Value), l.b.s.opts.ValueSeparationThreshold))
}

// Add is like Batch.WriteWithoutHistory for the only version of a key, which must not be a deletion. Errors come from
// the sort's scratch file.
func (l *BulkLoad) Add(kv *KeyValue) error {
	written := kv.Meta()
	l.b.state.Revision = kv.ModRevision
	l.b.state.HistorySum += EventSum(kv)
	l.b.state.UsedBytes += written.location().rowBytes(kv.Key)
	l.b.counts.Puts++

	if kv.Lease != 0 {
		l.buf = AttachedRow(l.buf[:0], kv.Lease, kv.Key)
		if err := l.addRecord(l.buf, nil); err != nil {
			return err
		}
	}

	// The revision at the end of the row's key goes into the record's value, so that the sort reports a key that has
	// two versions.
	l.buf = VersionRow(l.buf[:0], kv.Key, kv.ModRevision)
	prefix := len(l.buf) - revisionBytes
	l.buf = AppendStored(l.buf, kv)
	return l.addRecord(l.buf[:prefix], l.buf[prefix:])
}

func (l *BulkLoad) addRecord(key, value []byte) error {
	l.bytes += int64(tableRowOverhead + len(key) + len(value))
	return l.rows.Add(key, value)
}

// Finish writes the rows and their regions to the database, where the batch sees them. It calls pace regularly. Errors
// come from pace, Options.MakeRoom, the scratch file or the engine, or wrap extsort.ErrDuplicate.
func (l *BulkLoad) Finish(pace func() error) error {
	if l.bytes == 0 {
		return nil
	}

	tables := l.b.s.db.NewLoader()
	defer tables.Close()

	// A region in a running store has between one and splitFactor times RegionKeys keys. With the minimum, the regions
	// would take more memory here than in the store that the keys come from.
	opts := l.b.s.opts
	opts.RegionKeys *= splitFactor / 2
	index := indexEdit{opts: &opts, root: l.b.index.root}
	err := index.split(Span{}, func(_, _ []byte, count func(*KeyValue) error) error {
		return l.writeRows(tables, pace, count)
	})
	if err != nil {
		return err
	}
	if err := tables.Finish(); err != nil {
		return err
	}

	l.b.index.root = index.root
	return l.writeRegions(index.changed)
}

// writeRows passes the sorted rows to tables, and calls count for each key.
func (l *BulkLoad) writeRows(tables engine.Loader, pace func() error, count func(*KeyValue) error) error {
	live := KeyValue{Version: 1}
	room := 0 // bytes that may be written before the next check
	return l.rows.Drain(pace, func(key, value []byte) error {
		if room <= 0 {
			room = int(min(l.bytes, bulkStepBytes))
			if err := pace(); err != nil {
				return err
			}
			if err := l.b.s.opts.MakeRoom(room); err != nil {
				return err
			}
		}
		room -= tableRowOverhead + len(key) + len(value)

		if key[0] == KindAttached {
			return tables.Set(key, nil)
		}

		l.buf = append(append(l.buf[:0], key...), value[:revisionBytes]...)
		live.Key = KeyOf(l.buf)
		if err := count(&live); err != nil {
			return err
		}
		return tables.Set(l.buf, value[revisionBytes:])
	})
}

// writeRegions writes the rows of the regions with the given start keys. One batch for all regions of a large store
// could take too much memory.
func (l *BulkLoad) writeRegions(starts [][]byte) error {
	write := func(some [][]byte) error {
		rows := engine.Writer{Batch: l.b.s.db.NewBatch(0)}
		defer rows.Close()

		edit := indexEdit{root: l.b.index.root, changed: some}
		edit.fill(&rows)
		return rows.Commit()
	}

	for some := range slices.Chunk(starts, bulkRegionRows) {
		if err := write(some); err != nil {
			return err
		}
	}
	return nil
}

// Close frees the memory and the disk space of the sort.
func (l *BulkLoad) Close() { l.rows.Close() }
