package migrate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/wait"
)

// The cut-over freezes the source cluster with a CORRUPT alarm, which never expires. If the cut-over fails in any way,
// the alarm must be removed, unless the new member is able to start. In that case, removing it would let two clusters
// accept writes. Only the data directory shows whether the member can start, because a disk write that reported an
// error may still have taken effect.
//
// Invariant: a process holds the data directory's lock while it waits to unfreeze the source. Otherwise, another
// attempt could finish in the meantime, and then lose its alarm, which carries the same member ID.

// unfreezeTimeout is how long unfreezing is retried after the context has been canceled.
const unfreezeTimeout = 20 * time.Second

// Release unfreezes the source of a migration whose process has died, and deletes the unfinished copy. It waits for the
// source and for the data directory's lock until ctx is done.
//
// The error wraps datadir.ErrImported if the migration to the target cluster had finished, in which case the source
// stays frozen. After any other error, the source may still be frozen.
func Release(ctx context.Context, source etcdclient.Config, target newcluster.Target) error {
	if _, err := os.Stat(target.DataDir); err != nil {
		// The directory may have been moved, and its member may be running.
		return err
	}
	m := &migration{Config: Config{Source: source, Target: target, Report: func(admin.Migration) {}}}

	for {
		_, err := m.whileUnfinished(func() (err error) {
			if m.client, err = source.Dial(source.Endpoints...); err != nil {
				return fmt.Errorf("connect to the source: %w; %w", err, errUnavailable)
			}
			defer m.client.Close()
			return m.unfreeze(ctx)
		})

		isTransient := errors.Is(err, errUnavailable) || errors.Is(err, vfs.ErrLocked)
		if !isTransient || wait.Sleep(ctx, followInterval) != nil {
			return err
		}
	}
}

// whileUnfinished calls f while it holds the data directory's lock, provided that the import is unfinished, so that no
// member can start on the directory. It returns f's error. If it cannot call f, it returns the error from
// newcluster.Import.
func (m *migration) whileUnfinished(f func() error) (called bool, err error) {
	_, importErr := newcluster.Import(m.Target, func(in *newcluster.Importer) error {
		m.in = &directoryCopy{Importer: in}
		called = true
		err = f()
		return nil // the import then aborts, because Finish was not called
	})

	if !called {
		return false, importErr
	}
	return true, err
}

// abort unfreezes the source after a failure, unless the new member is able to start.
func (m *migration) abort(ctx context.Context, cause error) error {
	called, err := m.whileUnfinished(func() error { return m.unfreeze(ctx) })
	if errors.Is(err, datadir.ErrImported) {
		return fmt.Errorf("%w; the copy is nevertheless complete, and the source is frozen: "+
			"check the disk, and start the member", cause)
	}
	if !called { // the disk has failed
		// Without the lock, unfreezing must not be retried indefinitely. With a context that is already canceled,
		// unfreeze gives up after unfreezeTimeout.
		ended, cancel := context.WithCancel(ctx)
		cancel()
		err = m.unfreeze(ended)
	}

	if err != nil {
		return fmt.Errorf("%w; %w", cause, err)
	}
	return cause
}

// unfreeze makes the source accept writes again. It retries until unfreezeTimeout after ctx is done, and reports failed
// attempts in the status. Its error does not wrap errUnavailable, because the migration must not continue with a frozen
// source.
func (m *migration) unfreeze(ctx context.Context) error {
	retrying, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(unfreezeTimeout, cancel) })
	defer stop()

	for {
		// An earlier request to raise the alarm may still arrive until m.freezeMayArriveUntil, so only a later removal
		// is final.
		isFinal := time.Now().After(m.freezeMayArriveUntil)
		err := m.setAlarm(retrying, pb.AlarmRequest_DEACTIVATE, m.in.alarmID())
		if err == nil && isFinal {
			m.frozen = false
			m.status.Problem = ""
			return nil
		}
		if err != nil {
			m.status.Problem = "the source may be frozen, and will be unfrozen as soon as it answers: " + err.Error()
			m.Report(m.status)
		}

		if wait.Sleep(retrying, followInterval) != nil {
			return fmt.Errorf("the source may still reject writes: run etcdctl alarm disarm, "+
				"or run this migration again: %s", fmt.Sprint(err))
		}
	}
}
