package load

import (
	"context"
	"errors"
	"os"
	"time"

	"raftsman.dev/hack/e2e/lib/history"
)

// DiskStall is the shortest fsync that counts as a stall: half of the shortest gap that a test judges. A quorum needs
// several fsyncs in a row before it acknowledges the first write of a new leader.
const DiskStall = 500 * time.Millisecond

// Disk measures how long a small fsync takes on the disk that the members use. A delay there also delays the members,
// without being their fault.
type Disk struct {
	cancel context.CancelFunc
	done   chan error
	syncs  []history.Gap
}

// WatchDisk measures the disk of dir until Stop or the end of ctx. It records the fsyncs that take at least
// DiskStall. Times are relative to began, such as the start of the load.
func WatchDisk(ctx context.Context, dir string, began time.Time) (*Disk, error) {
	file, err := os.CreateTemp(dir, "disk-")
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	d := &Disk{cancel: cancel, done: make(chan error, 1)}
	go func() { d.done <- errors.Join(d.run(ctx, file, began), file.Close(), os.Remove(file.Name())) }()
	return d, nil
}

// run writes and syncs one byte every five beats until ctx ends.
func (d *Disk) run(ctx context.Context, file *os.File, began time.Time) error {
	ticks := time.NewTicker(5 * beat)
	defer ticks.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticks.C:
		}

		from := time.Since(began)
		if _, err := file.Write([]byte{'.'}); err != nil {
			return err
		}
		if err := file.Sync(); err != nil {
			return err
		}

		d.took(history.Gap{From: from, To: time.Since(began)})
	}
}

// took records an fsync if it was long enough.
func (d *Disk) took(sync history.Gap) {
	if sync.Length() >= DiskStall {
		d.syncs = append(d.syncs, sync)
	}
}

// Stop ends the measurement and returns the recorded fsyncs.
func (d *Disk) Stop() ([]history.Gap, error) {
	d.cancel()
	err := <-d.done
	return d.syncs, err
}
