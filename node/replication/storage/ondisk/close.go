package ondisk

import (
	"errors"
	"time"

	"raftsman.dev/node/replication/storage"
)

// maxCloseWaits is how many times the timeout of CloseStore the store may take to close while the volume has free
// space.
const maxCloseWaits = 6

// CloseStore flushes and closes the store, so that the next start has little to replay. It returns early when failed is
// closed, if the volume is low on space after timeout, or after six times timeout. The next start then replays the log.
// It returns the errors of flush and close, and nil if it returns early.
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
