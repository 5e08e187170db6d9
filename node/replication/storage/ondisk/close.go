package ondisk

import (
	"errors"
	"time"

	"raftsman.dev/node/replication/storage"
)

// maxCloseWaits is the number of timeouts that CloseStore waits for as long as the volume has free space.
const maxCloseWaits = 6

// CloseStore flushes and closes the store, so that the next start has little log to replay. It returns the errors from
// flushing and closing.
//
// It gives up and returns nil when the failed channel is closed, when the volume is low on space after timeout, or
// after six times timeout. The next start then replays the log.
func CloseStore(d *storage.Disk, timeout time.Duration, failed <-chan struct{}) error {
	closed := make(chan error, 1)
	go func() {
		var err error
		if !d.Space.State().Out {
			err = d.Store.Flush()
		}
		closed <- errors.Join(err, d.Store.Close())
	}()

	for range maxCloseWaits {
		select {
		case err := <-closed:
			return err
		case <-failed:
			return nil
		case <-time.After(timeout):
			if space, err := d.Space.Measure(); err == nil && space.Low {
				return nil
			}
		}
	}

	return nil
}
