package storage

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pebblefs "github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"raftsman.dev/node/metrics"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// While one write of the store hangs, the member stays ready, because its memtables still take writes. Everything that
// it does for requests, scrapes and lease expiries must then work too.
func TestHangingStoreWriteBlocksNoRequest(t *testing.T) {
	isSync := func(op errorfs.Op) bool { return op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData }
	isManifest := func(op errorfs.Op) bool { return strings.Contains(op.Path, "MANIFEST") }
	isTable := func(op errorfs.Op) bool { return strings.HasSuffix(op.Path, ".sst") }

	for name, hangs := range map[string]func(errorfs.Op) bool{
		"manifest write": func(op errorfs.Op) bool { return op.Kind == errorfs.OpFileWrite && isManifest(op) },
		"manifest sync":  func(op errorfs.Op) bool { return isSync(op) && isManifest(op) },
		"table creation": func(op errorfs.Op) bool { return op.Kind == errorfs.OpCreate && isTable(op) },
		"table sync":     func(op errorfs.Op) bool { return isSync(op) && isTable(op) },
		"directory sync": func(op errorfs.Op) bool { return isSync(op) && !isManifest(op) && !isTable(op) },
	} {
		t.Run(name, func(t *testing.T) {
			var armed atomic.Bool
			hanging, resume := make(chan struct{}), make(chan struct{})
			fs := errorfs.Wrap(pebblefs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
				if hangs(op) && armed.Swap(false) {
					close(hanging)
					<-resume
				}
				return nil
			}))
			d := newLeasedDiskOn(t, fs, 100)

			var background sync.WaitGroup
			defer background.Wait()
			defer close(resume)

			armed.Store(true)
			background.Go(func() { _ = d.Store.Flush() })
			awaitClosed(t, "the "+name, hanging)

			for _, call := range []struct {
				name string
				run  func() error
			}{
				{"a lease expiry", d.reserveExpiry},
				{"a scrape", d.scrape},
				{"the memory estimate", d.estimateMemory},
				{"a write", d.checkUnflushedCoversWrite},
			} {
				done := make(chan struct{})
				background.Go(func() {
					defer close(done)
					if err := call.run(); err != nil {
						t.Errorf("%s failed during the stall: %v", call.name, err)
					}
				})
				awaitClosed(t, call.name, done)
			}
		})
	}
}

func awaitClosed(t *testing.T, what string, done <-chan struct{}) {
	t.Helper()
	select {
	case <-done:
	case <-time.After(20 * time.Second):
		t.Fatalf("timed out waiting for %s", what)
	}
}

func (d *leasedDisk) reserveExpiry() error {
	reservation, err := d.reserve(byExpiry, 300<<20)
	reservation.Release()
	return err
}

func (d *leasedDisk) scrape() error {
	registry := metrics.NewRegistry()
	d.Store.RegisterMetrics(registry)
	page := httptest.NewRecorder()
	registry.Handler().ServeHTTP(page, httptest.NewRequest("GET", "/metrics", nil))

	_, rest, _ := strings.Cut(page.Body.String(), "\netcd_mvcc_db_total_size_in_bytes ")
	if rest == "" || strings.HasPrefix(rest, "0\n") {
		return errors.New("the store's size is missing or 0")
	}
	return nil
}

func (d *leasedDisk) estimateMemory() error {
	if d.Store.MemoryBytes() == 0 {
		return errors.New("the lease takes no memory")
	}
	return nil
}

// checkUnflushedCoversWrite applies a large put. Reservations rely on Unflushed, so it must count that put although
// the store's sizes are outdated.
func (d *leasedDisk) checkUnflushedCoversWrite() error {
	value := make([]byte, 4<<20)
	_, _ = rand.Read(value)

	put := smallPut()
	put.Txn.Success[0].Put.Value = value
	put.ID = command.ID{Origin: 2, Incarnation: 1, Seq: 1}
	entry := kv.Entry{Index: d.Store.Applied().Index + 1, Term: 1, Command: put.AppendTo(nil)}
	if _, err := d.Store.Apply([]kv.Entry{entry}, 0, nil); err != nil {
		return err
	}

	if got := d.Store.Unflushed(); got < int64(len(value)) {
		return fmt.Errorf("%d bytes are unflushed, want at least %d", got, len(value))
	}
	return nil
}
