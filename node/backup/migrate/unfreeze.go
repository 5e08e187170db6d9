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
	"raftsman.dev/node/replication/wait"
)

// The alarm has no time limit, so every way in which a cut-over can end must remove it, unless the member can start:
// two clusters would accept writes then. Only the data directory shows that, because a write that has failed may have
// taken effect.
//
// Invariant: a process that waits to unfreeze the source holds the lock of the data directory. Otherwise another
// attempt could finish meanwhile, and then lose its alarm, which names the same member.

// unfreezeTimeout is how long unfreezing is retried after an interruption.
const unfreezeTimeout = 20 * time.Second

// Release unfreezes the source of a migration whose process has died, and deletes the unfinished copy. It waits for the
// source and for the lock of the data directory until ctx ends.
//
// The error matches datadir.ErrImported if the migration to the target's cluster had finished. The source stays frozen
// then. After any other error it may still be frozen.
func Release(ctx context.Context, source etcdclient.Config, target newcluster.Target) error {
	if _, err := os.Stat(target.DataDir); err != nil { // the member may have been moved, and may run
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

		canPass := errors.Is(err, errUnavailable) || errors.Is(err, vfs.ErrLocked)
		if !canPass || wait.Sleep(ctx, followInterval) != nil {
			return err
		}
	}
}

// whileUnfinished calls f with the lock of the data directory, on which no member can start, and returns its error.
// If it cannot call f, it returns the error of newcluster.Import.
func (m *migration) whileUnfinished(f func() error) (called bool, err error) {
	_, importErr := newcluster.Import(m.Target, func(in *newcluster.Importer) error {
		m.in = in
		called = true
		err = f()
		return nil // the import fails, because it is not finished
	})

	if !called {
		return false, importErr
	}
	return true, err
}

// abort unfreezes the source after a failure, unless the member can start.
func (m *migration) abort(ctx context.Context, cause error) error {
	called, err := m.whileUnfinished(func() error { return m.unfreeze(ctx) })
	if errors.Is(err, datadir.ErrImported) {
		return fmt.Errorf("%w; the copy is nevertheless complete, and the source is frozen: "+
			"check the disk, and start the member", cause)
	}
	if !called { // the disk has failed, and without the lock this must not take long
		ended, cancel := context.WithCancel(ctx)
		cancel()
		err = m.unfreeze(ended)
	}

	if err != nil {
		return fmt.Errorf("%w; %w", cause, err)
	}
	return cause
}

// unfreeze lets the source accept writes again. It retries until unfreezeTimeout after ctx has ended, and reports that
// as a problem. Its error does not match errUnavailable, because the migration must not go on with a frozen source.
func (m *migration) unfreeze(ctx context.Context) error {
	retrying, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(unfreezeTimeout, cancel) })
	defer stop()

	for {
		isFinal := time.Now().After(m.settled)
		err := m.setAlarm(retrying, pb.AlarmRequest_DEACTIVATE)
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
