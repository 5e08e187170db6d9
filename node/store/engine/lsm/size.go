package lsm

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// Pebble reports its sizes only through DB.Metrics, which waits for any write or sync of the manifest. Status requests,
// scrapes, range deletes and lease expiries all need the sizes, and must not hang together with the manifest. They
// therefore ask a sizeMeter, which calls Metrics on another goroutine, and answers with the previous result if that
// takes too long. Little is lost, because no table is added or removed until the manifest is synced.

// maxMetricsWait is how long callers wait for one call of Metrics. It is long enough for a busy processor to run the
// call. It counts from the start of the call, so only the first callers of a long stall wait at all.
const maxMetricsWait = 100 * time.Millisecond

// sizeMeter measures the sizes of one database.
type sizeMeter struct {
	db        *pebble.DB
	committed atomic.Int64 // the total size of all batches
	calls     sync.WaitGroup

	mu   sync.Mutex
	last sizes
	// overdue belongs to the running call of Metrics, and is closed when the call returns or has taken maxMetricsWait.
	// It is nil if no call is running.
	overdue <-chan struct{}
}

// sizes is the result of one measurement, in bytes.
type sizes struct {
	disk      int64
	memTables int64
	committed int64 // sizeMeter.committed before the measurement
}

// measure updates the sizes, however long that takes.
func (s *sizeMeter) measure() {
	committed := s.committed.Load()
	m := s.db.Metrics()

	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = sizes{disk: int64(m.DiskSpaceUsage()), memTables: int64(m.MemTable.Size), committed: committed}
}

// read returns the current sizes, or the previous sizes if Pebble does not answer in time.
func (s *sizeMeter) read() sizes {
	<-s.startMeasuring()

	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// startMeasuring starts a measurement unless one is running, and returns its overdue channel.
func (s *sizeMeter) startMeasuring() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.overdue != nil {
		return s.overdue
	}

	ctx, finish := context.WithTimeout(context.Background(), maxMetricsWait)
	s.overdue = ctx.Done()
	s.calls.Go(func() {
		defer finish()
		s.measure()

		s.mu.Lock()
		defer s.mu.Unlock()
		s.overdue = nil
	})
	return s.overdue
}

// Size implements engine.DB.
func (d db) Size() int64 {
	return d.sizes.read().disk + d.values.liveBytes() + d.values.collector.retiredBytes.Load()
}

// Unflushed implements engine.DB. It adds the batches since the measurement, so that it remains an upper bound while
// the measurement is outdated.
func (d db) Unflushed() int64 {
	measured := d.sizes.read()
	return measured.memTables + d.sizes.committed.Load() - measured.committed
}

// LiveBytes implements engine.DB.
func (d db) LiveBytes() int64 {
	m := d.Metrics()
	return int64(m.Table.Local.LiveSize) + d.values.liveBytes()
}
