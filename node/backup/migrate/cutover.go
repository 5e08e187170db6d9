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
	"raftsman.dev/node/replication/wait"
	"raftsman.dev/node/store/kv"
)

const (
	// maxFreeze is how long the source may be frozen before the attempt is given up.
	maxFreeze = 10 * time.Second
	// leaseRequests is how many leases are read at the same time.
	leaseRequests = 16
)

// cutOver finishes the migration. If the source fails meanwhile, it is unfrozen, and the copy follows it until the next
// try.
func (m *migration) cutOver(ctx context.Context) error {
	for {
		err := m.tryCutOver(ctx)
		if !errors.Is(err, errUnavailable) || ctx.Err() != nil {
			return err
		}
		if m.frozen {
			if unfreezeErr := m.unfreeze(ctx); unfreezeErr != nil {
				return err // Run tries once more, and reports a source that stays frozen
			}
		}

		m.status.Problem = "the cut-over has failed and will be retried: " + err.Error()
		if err := m.awaitNextTry(ctx); err != nil {
			return err
		}
		m.status.Problem = ""
	}
}

// awaitNextTry follows the source until the cut-over is requested, but at least for maxFreeze. So repeated failures
// leave the source writable for half of the time.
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

// tryCutOver does everything that takes long before it freezes the source. It does not unfreeze it after an error.
func (m *migration) tryCutOver(ctx context.Context) error {
	m.enter(admin.MigrationCuttingOver)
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
	if err := m.in.Store.Flush(); err != nil {
		return err
	}
	if err := m.catchUp(ctx); err != nil { // the events that have arrived during the flush
		return err
	}

	if !m.CutOver() {
		return fmt.Errorf("the request was withdrawn: %w", errUnavailable)
	}
	return m.freezeAndFinish(ctx, ttls)
}

// refreshAuth reads the users and roles again if they have changed. Only a snapshot has the hashes of passwords.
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

// freezeAndFinish freezes the source, takes its last changes, and finishes the member. known are the TTLs of the leases
// that were read before.
func (m *migration) freezeAndFinish(ctx context.Context, known map[int64]int64) error {
	ctx, cancel := context.WithTimeout(ctx, maxFreeze)
	defer cancel()

	m.frozen = true // also if the request fails, because it may take effect

	// An interruption waits for the answer. Otherwise the request that unfreezes the source could overtake this one.
	if err := m.setAlarm(context.WithoutCancel(ctx), pb.AlarmRequest_ACTIVATE); err != nil {
		m.settled = time.Now().Add(etcdclient.RequestTimeout)
		return err
	}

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

	if err := m.finish(ttls); err != nil {
		return err
	}
	if err := m.checkStillFrozen(ctx); err != nil {
		return errors.New(err.Error()) // not errUnavailable: a finished copy cannot follow again
	}
	return nil
}

// finish completes the copy with the users and roles, and with the leases that ttls names.
func (m *migration) finish(ttls map[int64]int64) error {
	attached, err := m.in.AttachedLeases()
	if err != nil {
		return err
	}

	var leases []kv.Lease
	for id, ttl := range ttls {
		leases = append(leases, kv.Lease{ID: id, TTL: ttl})
	}
	return m.in.Finish(kv.Completion{Auth: m.auth, Leases: etcdfile.WithMissingLeases(leases, attached)})
}

// checkStillFrozen returns an error if a client has disarmed the alarm, or if another migration has frozen the source,
// too. Of two migrations that cut over at the same time, at most one passes this check.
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

// setAlarm freezes or unfreezes the source. With the alarm CORRUPT, it rejects all writes and expires no lease, but
// serves reads and watches. The alarm names the new member, so that another attempt on the same data directory
// recognizes it.
func (m *migration) setAlarm(ctx context.Context, action pb.AlarmRequest_AlarmAction) error {
	maintenance := pb.NewMaintenanceClient(m.client.ActiveConnection())
	alarm := &pb.AlarmRequest{Action: action, MemberID: uint64(m.in.Member), Alarm: pb.AlarmType_CORRUPT}

	what := fmt.Sprintf("%s the alarm that freezes the source", action)
	_, err := request(ctx, what, func(ctx context.Context) (*pb.AlarmResponse, error) {
		return maintenance.Alarm(ctx, alarm)
	})
	return err
}

// readLeases returns the granted TTLs of the source's leases, in seconds. It requests only those that are not known.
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

// grantedTTL returns the TTL with which a lease was granted. It is not positive if the lease has just ended.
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
