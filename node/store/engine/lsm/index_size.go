package lsm

import "sync"

// tableBytes is the approximate memory that Pebble keeps for each table, in addition to the table's first and last key.
const tableBytes = 512

// indexSize is the last result of tableIndexBytes. Listing the tables allocates memory for each of them, so an idle
// database does not repeat it.
type indexSize struct {
	mu        sync.Mutex
	diskBytes int64 // the tables' size at that time
	bytes     int64
}

// IndexBytes implements engine.DB.
func (d db) IndexBytes() int64 { return d.tableIndexBytes() + d.values.memoryBytes() }

// tableIndexBytes returns the memory for the list of tables. With keys of 8 KiB, it is about a hundredth of their size.
func (d db) tableIndexBytes() int64 {
	last := d.index
	last.mu.Lock()
	defer last.mu.Unlock()

	size := d.sizes.read().disk
	if size == last.diskBytes {
		return last.bytes
	}

	// Without options, this reads no file. After an error, the next call tries again.
	levels, err := d.SSTables()
	if err != nil {
		return last.bytes
	}

	last.diskBytes = size
	last.bytes = 0
	for _, tables := range levels {
		for i := range tables {
			last.bytes += int64(tableBytes + len(tables[i].Smallest.UserKey) + len(tables[i].Largest.UserKey))
		}
	}
	return last.bytes
}
