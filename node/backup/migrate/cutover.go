package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/replication/wait"
	"raftsman.dev/node/store/kv"
)

const (
	// maxFreeze is how long the source may be frozen before the attempt is given up.
	maxFreeze = 10 * time.Second
	// unfreezeTimeout is how long unfreezing is retried.
	unfreezeTimeout = 20 * time.Second
	// leaseRequests is how many leases are read at the same time.
	leaseRequests = 16
	// foreverTTL is etcd's greatest TTL, in seconds.
	foreverTTL = 9_000_000_000
)

// cutOver finishes the migration. If the source fails meanwhile, it is unfrozen, and the copy follows it until the next try.
func (m *migration) cutOver(ctx context.Context) error {
	for {
		err := m.tryCutOver(ctx)
		if !errors.Is(err, errUnavailable) || ctx.Err() != nil {
			return err
		}
		if m.frozen && m.unfreeze(ctx) != nil {
			return err // Run tries once more, and reports a source that stays frozen
		}
		m.status.Problem = "the cut-over has failed and is tried again: " + err.Error()
		for until := time.Now().Add(maxFreeze); time.Now().Before(until) || !m.CutOver(); _ = wait.Sleep(ctx, followInterval) {
			if err := m.catchUp(ctx); ctx.Err() != nil || err != nil && !errors.Is(err, errUnavailable) {
				return cmp.Or(err, ctx.Err())
			}
			m.enter(admin.MigrationFollowing)
		}
		m.status.Problem = ""
	}
}

// tryCutOver does everything that takes long before it freezes the source. It does not unfreeze it after an error.
func (m *migration) tryCutOver(ctx context.Context) error {
	m.enter(admin.MigrationCuttingOver)
	status, err := m.readAuthStatus(ctx)
	if err == nil && status != m.authStatus { // only a snapshot has the hashes of passwords
		err = m.withSnapshot(ctx, func(*etcdfile.File) error { return nil })
	}
	if err != nil {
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

func (m *migration) freezeAndFinish(ctx context.Context, ttls map[int64]int64) error {
	ctx, cancel := context.WithTimeout(ctx, maxFreeze)
	defer cancel()
	m.frozen = true // also if the request fails, because it may take effect
	if err := m.setAlarm(ctx, pb.AlarmRequest_ACTIVATE); err != nil {
		return err
	}
	if err := m.catchUp(ctx); err != nil {
		return err
	}
	ttls, err := m.readLeases(ctx, ttls)
	if err != nil {
		return err
	}
	switch status, err := m.readAuthStatus(ctx); {
	case err != nil:
		return err
	case status != m.authStatus:
		return fmt.Errorf("users or roles have changed during the cut-over: %w", errUnavailable)
	}
	attached, err := m.in.AttachedLeases()
	if err != nil {
		return err
	}
	for _, id := range attached {
		if ttls[id] == 0 { // etcd never deletes a key whose lease is missing
			ttls[id] = foreverTTL
		}
	}
	completion := kv.Completion{Auth: m.auth}
	for id, ttl := range ttls {
		completion.Leases = append(completion.Leases, kv.Lease{ID: id, TTL: ttl})
	}
	if err := m.in.Finish(completion); err != nil {
		return err
	}
	if err := m.checkStillFrozen(ctx); err != nil {
		return errors.New(err.Error()) // not errUnavailable: a finished copy cannot follow again
	}
	return nil
}

// checkStillFrozen returns an error if a client has disarmed the alarm, or if another migration has frozen the source, too. Of two
// migrations that cut over at the same time, at most one passes this check.
func (m *migration) checkStillFrozen(ctx context.Context) error {
	frozen, err := m.readAlarms(ctx)
	if err != nil {
		return err
	}
	head, err := m.head(ctx)
	if err == nil && (!frozen || head != int64(m.in.Revision())) {
		err = errors.New("another client has unfrozen the source during the cut-over: run the migration again, and do not disarm the alarm meanwhile")
	}
	return err
}

// setAlarm freezes or unfreezes the source. With the alarm CORRUPT, etcd rejects all writes and expires no lease, but serves reads
// and watches. The alarm names the new member, so that another attempt on the same data directory recognizes it.
func (m *migration) setAlarm(ctx context.Context, action pb.AlarmRequest_AlarmAction) error {
	_, err := request(ctx, fmt.Sprintf("%s the alarm that freezes the source", action), func(ctx context.Context) (*pb.AlarmResponse, error) {
		return pb.NewMaintenanceClient(m.client.ActiveConnection()).Alarm(ctx, &pb.AlarmRequest{Action: action, MemberID: uint64(m.in.Member), Alarm: pb.AlarmType_CORRUPT})
	})
	return err
}

// unfreeze lets the source accept writes again, even if ctx has ended.
func (m *migration) unfreeze(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), unfreezeTimeout)
	defer cancel()
	for ; ctx.Err() == nil; _ = wait.Sleep(ctx, followInterval) {
		if err = m.setAlarm(ctx, pb.AlarmRequest_DEACTIVATE); err == nil {
			m.frozen = false
			return nil
		}
	}
	return fmt.Errorf("the source may still reject writes: run etcdctl alarm disarm, or this migration again: %v", err)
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
	var mu sync.Mutex
	ttls := map[int64]int64{}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(leaseRequests)
	for _, l := range list.Leases {
		group.Go(func() error {
			ttl := known[int64(l.ID)]
			if ttl == 0 {
				r, err := request(ctx, "read a lease of the source", func(ctx context.Context) (*clientv3.LeaseTimeToLiveResponse, error) {
					return member.TimeToLive(ctx, l.ID)
				})
				if err != nil || r.GrantedTTL <= 0 { // it has just ended
					return err
				}
				ttl = r.GrantedTTL
			}
			mu.Lock()
			defer mu.Unlock()
			ttls[int64(l.ID)] = ttl
			return nil
		})
	}
	return ttls, group.Wait()
}
