package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/wait"
)

// A migration copies a running etcd cluster, the source, into the store of a new cluster, the copy (m.in). The cut-over
// is its last step. It freezes the source with a CORRUPT alarm, copies the last events and the leases, and finishes the
// copy. Clients cannot write while the source is frozen, so all slow work happens before the freeze, and a failed
// attempt unfreezes the source again.
//
// m.catchUp applies the source's events to the copy, up to the source's current revision. m.CutOver reports whether the
// user still requests the cut-over. An error that wraps errUnavailable leaves the copy valid, so the attempt is
// retried.

const (
	// maxFreeze is how long the source may stay frozen before the attempt is abandoned.
	maxFreeze = 10 * time.Second
	// leaseRequests is the number of leases that are read concurrently.
	leaseRequests = 16
)

// cutOver finishes the migration. If the source fails during an attempt, cutOver unfreezes it, keeps the copy up to
// date, and tries again.
func (m *migration) cutOver(ctx context.Context) error {
	for {
		err := m.tryCutOver(ctx)
		if !errors.Is(err, errUnavailable) || ctx.Err() != nil {
			return err
		}
		if m.frozen {
			if unfreezeErr := m.unfreeze(ctx); unfreezeErr != nil {
				return err // Run tries to unfreeze once more, and reports a failure
			}
		}

		m.status.Problem = "the cut-over has failed and will be retried: " + err.Error()
		if err := m.awaitNextTry(ctx); err != nil {
			return err
		}
		m.status.Problem = ""
	}
}

// awaitNextTry keeps the copy up to date for at least maxFreeze, and until the cut-over is requested. Even with
// repeated failures, the source is therefore writable at least half of the time.
func (m *migration) awaitNextTry(ctx context.Context) error {
	earliest := time.Now().Add(maxFreeze)
	for time.Now().Before(earliest) || !m.CutOver() {
		err := m.catchUp(ctx)
		fatal := err != nil && !errors.Is(err, errUnavailable)
		if fatal || ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		}

		m.enter(admin.MigrationFollowing)
		_ = wait.Sleep(ctx, followInterval) // the next round checks ctx
	}
	return nil
}

// tryCutOver makes one attempt. It does all slow work before it freezes the source. It does not unfreeze the source
// after an error.
func (m *migration) tryCutOver(ctx context.Context) error {
	m.enter(admin.MigrationCuttingOver)
	// Prepare everything that would otherwise lengthen the freeze.
	if err := m.refreshAuth(ctx); err != nil {
		return err
	}
	if err := m.recheckAuthBypass(ctx); err != nil {
		return err
	}
	ttls, err := m.readLeases(ctx, nil)
	if err != nil {
		return err
	}
	if err := m.checkAlarms(ctx); err != nil {
		return err
	}

	if err := m.catchUp(ctx); err != nil {
		return err
	}
	if err := m.in.prepare(); err != nil {
		return err
	}
	if err := m.catchUp(ctx); err != nil { // the events that arrived meanwhile
		return err
	}

	if !m.CutOver() {
		return fmt.Errorf("the request was withdrawn: %w", errUnavailable)
	}
	return m.freezeAndFinish(ctx, ttls)
}

// refreshAuth reloads the users and roles if they have changed. This requires a new snapshot, because the API does not
// expose password hashes. withSnapshot itself gives the copy the users and roles, so its callback is empty.
func (m *migration) refreshAuth(ctx context.Context) error {
	status, err := m.readAuthStatus(ctx)
	if err != nil {
		return err
	}
	if status == m.authStatus {
		return nil
	}
	return m.withSnapshot(ctx, func(*etcdfile.File) error { return nil })
}

// freezeAndFinish freezes the source, copies its last changes, and finishes the new member. known holds the lease TTLs
// that were read before the freeze.
func (m *migration) freezeAndFinish(ctx context.Context, known map[int64]int64) error {
	ctx, cancel := context.WithTimeout(ctx, maxFreeze)
	defer cancel()

	m.frozen = true // set first, because even a failed request may take effect

	// Wait for the response even if ctx is canceled. Otherwise, the request that unfreezes the source could overtake
	// this request.
	if err := m.setAlarm(context.WithoutCancel(ctx), pb.AlarmRequest_ACTIVATE, m.in.alarmID()); err != nil {
		m.freezeMayArriveUntil = time.Now().Add(etcdclient.RequestTimeout)
		return err
	}

	// The source no longer changes, so this copies its final state.
	if err := m.catchUp(ctx); err != nil {
		return err
	}
	ttls, err := m.readLeases(ctx, known)
	if err != nil {
		return err
	}
	status, err := m.readAuthStatus(ctx)
	if err != nil {
		return err
	}
	if status != m.authStatus {
		return fmt.Errorf("users or roles have changed during the cut-over: %w", errUnavailable)
	}

	if err := m.in.setLeases(ttls); err != nil {
		return err
	}
	if err := m.checkStillFrozen(ctx); err != nil {
		return errors.New(err.Error()) // hide errUnavailable, because a finished copy cannot be retried
	}
	return m.in.open()
}

// checkStillFrozen returns an error if a client has disarmed the alarm, or if the source has accepted a write that the
// copy lacks. readAlarms also fails if another migration has frozen the source. If two migrations cut over at the same
// time, at most one therefore passes this check.
func (m *migration) checkStillFrozen(ctx context.Context) error {
	frozen, err := m.readAlarms(ctx)
	if err != nil {
		return err
	}
	head, err := m.head(ctx)
	if err != nil {
		return err
	}

	if !frozen || head != int64(m.in.Revision()) {
		return errors.New("another client has unfrozen the source during the cut-over: " +
			"run the migration again, and do not disarm the alarm meanwhile")
	}
	return nil
}

// setAlarm freezes or unfreezes the source. While the CORRUPT alarm is active, the source rejects all writes and
// expires no leases, but still serves reads and watches. The alarm carries an ID by which another attempt on the same
// copy recognizes it.
func (m *migration) setAlarm(ctx context.Context, action pb.AlarmRequest_AlarmAction, id uint64) error {
	maintenance := pb.NewMaintenanceClient(m.client.ActiveConnection())
	alarm := &pb.AlarmRequest{Action: action, MemberID: id, Alarm: pb.AlarmType_CORRUPT}

	what := fmt.Sprintf("%s the alarm that freezes the source", action)
	_, err := request(ctx, what, func(ctx context.Context) (*pb.AlarmResponse, error) {
		return maintenance.Alarm(ctx, alarm)
	})
	return err
}

// readLeases returns the granted TTL in seconds of each of the source's leases. It requests only the TTLs that are not
// in known.
func (m *migration) readLeases(ctx context.Context, known map[int64]int64) (map[int64]int64, error) {
	member, err := m.currentMember(ctx)
	if err != nil {
		return nil, err
	}
	defer member.Close()

	list, err := request(ctx, "list the leases of the source", member.Leases)
	if err != nil {
		return nil, err
	}

	granted := make([]int64, len(list.Leases))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(leaseRequests)
	for i, l := range list.Leases {
		granted[i] = known[int64(l.ID)]
		if granted[i] != 0 {
			continue
		}
		group.Go(func() (err error) {
			granted[i], err = grantedTTL(ctx, member, l.ID)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}

	ttls := map[int64]int64{}
	for i, l := range list.Leases {
		if granted[i] > 0 {
			ttls[int64(l.ID)] = granted[i]
		}
	}
	return ttls, nil
}

// grantedTTL returns the TTL that the lease was granted with. The result is not positive if the lease has just ended.
func grantedTTL(ctx context.Context, member *clientv3.Client, id clientv3.LeaseID) (int64, error) {
	timeToLive := func(ctx context.Context) (*clientv3.LeaseTimeToLiveResponse, error) {
		return member.TimeToLive(ctx, id)
	}
	r, err := request(ctx, "read a lease of the source", timeToLive)
	if err != nil {
		return 0, err
	}
	return r.GrantedTTL, nil
}
