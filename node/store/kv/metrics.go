package kv

import (
	"bytes"
	"context"
	"sync/atomic"
	"time"

	"raftsman.dev/node/metrics"
)

// storeMetrics are documented at RegisterMetrics. They influence nothing that is stored.
type storeMetrics struct {
	clock metrics.Clock

	applies *metrics.Histogram
	commits *metrics.Histogram
	purges  *metrics.Histogram

	slowApplies  atomic.Uint64
	puts         atomic.Uint64
	deletions    atomic.Uint64
	purgedEvents atomic.Uint64

	keysWanted atomic.Bool // a scrape has asked for the number of keys
	purgeBegan time.Time   // zero unless history is being purged; only the applying goroutine uses it
}

// slowApply is the duration from which an applied batch counts as slow, as in etcd.
const slowApply = 100 * time.Millisecond

func newStoreMetrics(clock metrics.Clock) *storeMetrics {
	return &storeMetrics{
		clock:   clock,
		applies: metrics.NewHistogram(metrics.DiskBounds()),
		commits: metrics.NewHistogram(metrics.DiskBounds()),
		purges:  metrics.NewHistogram(metrics.Doubling(100*time.Millisecond, 14)),
	}
}

// applied records a batch whose first entry was begun at began, and whose commit at committing.
func (m *storeMetrics) applied(began, committing time.Time, writes writeCounts) {
	now := m.clock.Now()
	m.applies.Observe(now.Sub(began))
	m.commits.Observe(now.Sub(committing))
	if now.Sub(began) >= slowApply {
		m.slowApplies.Add(1)
	}

	m.puts.Add(writes.puts)
	m.deletions.Add(writes.deletions)
}

// purging records the beginning of a step of GC.
func (m *storeMetrics) purging() {
	if m.purgeBegan.IsZero() {
		m.purgeBegan = m.clock.Now()
	}
}

// purged records the end of a step of GC.
func (m *storeMetrics) purged(events int, more bool) {
	m.purgedEvents.Add(uint64(events))
	if !more {
		m.purges.Observe(m.clock.Since(m.purgeBegan))
		m.purgeBegan = time.Time{}
	}
}

// writeCounts counts the writes of a batch.
type writeCounts struct {
	puts      uint64
	deletions uint64
	addedKeys int64 // created minus deleted keys
}

// add counts a key's new version. Version 0 is a deletion, and version 1 creates the key.
func (c *writeCounts) add(version int64) {
	switch version {
	case 0:
		c.deletions++
		c.addedKeys--
	case 1:
		c.puts++
		c.addedKeys++
	default:
		c.puts++
	}
}

// ApplyTime returns the total duration of the calls of Apply that have ended.
func (s *Store) ApplyTime() time.Duration { return s.metrics.applies.Sum() }

// RegisterMetrics adds the metrics of the store. The number of keys is absent until CountKeys has counted them.
func (s *Store) RegisterMetrics(r *metrics.Registry) {
	s.registerContentMetrics(r)
	s.registerWriteMetrics(r)
}

func (s *Store) registerContentMetrics(r *metrics.Registry) {
	r.Gauge("etcd_mvcc_db_total_size_in_bytes",
		"Size of the store on disk.",
		func() float64 { return float64(s.Size()) })
	r.Gauge("etcd_mvcc_db_total_size_in_use_in_bytes",
		"Part of the store's size that holds keys and their history. The rest is freed without a defragmentation.",
		func() float64 { return float64(min(s.UsedBytes(), s.Size())) })
	r.Gauge("raftsman_store_revision",
		"The store's revision.",
		func() float64 { return float64(s.Revision()) })
	r.Gauge("raftsman_store_compacted_revision",
		"The oldest revision that can be read; -1 before the first compaction.",
		func() float64 { return float64(s.Compacted()) })

	r.Register(metrics.Metric{
		Name: "etcd_debugging_mvcc_keys_total",
		Type: metrics.TypeGauge,
		Help: "Keys in the store. Absent until the member has counted them, which it begins at the first scrape.",
	}, func(series metrics.Series) {
		s.metrics.keysWanted.Store(true)
		if n, known := s.Keys(); known {
			series.Value(float64(n))
		}
	})
}

func (s *Store) registerWriteMetrics(r *metrics.Registry) {
	m := s.metrics
	r.Histogram("raftsman_apply_duration_seconds",
		"Duration of applying one batch of committed entries to the store, including its commit.",
		m.applies)
	r.Histogram("etcd_disk_backend_commit_duration_seconds",
		"Duration of the commit of one batch to the store. It includes no fsync, but waits for slow flushes.",
		m.commits)
	r.Counter("etcd_server_slow_apply_total",
		"Batches of entries that took 100 ms or longer to apply.",
		m.slowApplies.Load)
	r.Counter("etcd_mvcc_put_total",
		"Keys that this member has put into its store.",
		m.puts.Load)
	r.Counter("etcd_mvcc_delete_total",
		"Keys that this member has deleted from its store.",
		m.deletions.Load)
	r.Counter("etcd_debugging_mvcc_db_compaction_keys_total",
		"Events that were removed from the history after compactions.",
		m.purgedEvents.Load)
	r.Histogram("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
		"Time from a compaction until its history is removed. Requests continue meanwhile.",
		m.purges)
	r.Histogram("etcd_disk_backend_defrag_duration_seconds",
		"Always empty, because the store needs no defragmentation.",
		metrics.NewHistogram(metrics.Doubling(100*time.Millisecond, 13)))
}

// Keys returns the number of keys. It is not known after Open and after Switch, until CountKeys has counted them.
func (s *Store) Keys() (n int64, known bool) {
	p := s.published.Load()
	if p.gen == nil {
		return 0, false
	}

	initial := p.gen.initialKeys.Load()
	if initial == nil {
		return 0, false
	}
	return *initial + p.addedKeys, true
}

// keysPerScan is how many keys CountKeys reads with one iterator, which keeps tables in memory while it is open.
const keysPerScan = 4096

// CountKeys counts the keys if a scrape has asked for their number and it is not known. It should be called
// periodically: one scan suffices, because each batch reports the keys that it adds, but a call may do nothing during a
// commit. pause is called between the parts of the scan. Errors: those of a View, and of pause.
func (s *Store) CountKeys(ctx context.Context, pause func(context.Context) error) error {
	if _, known := s.Keys(); known || !s.metrics.keysWanted.Load() {
		return nil
	}

	before := s.published.Load()
	v := s.View()
	defer v.Close()
	if v.gen == nil || v.gen != before.gen || v.meta.Index != before.meta.Index {
		return nil
	}

	initial := -before.addedKeys
	for from := []byte{}; from != nil; {
		n, next, err := v.countSome(from)
		if err != nil {
			return err
		}
		if err := pause(ctx); err != nil {
			return err
		}
		initial += n
		from = next
	}

	v.gen.initialKeys.Store(&initial)
	return nil
}

// countSome counts at most keysPerScan keys from a key on. next is the first key that it has not counted, or nil.
func (v *View) countSome(from []byte) (n int64, next []byte, err error) {
	err = v.scan(from, nil, func(kv KeyValue) error {
		if n == keysPerScan {
			next = bytes.Clone(kv.Key)
			return errStop
		}
		n++
		return nil
	})
	return n, next, withoutStop(err)
}
