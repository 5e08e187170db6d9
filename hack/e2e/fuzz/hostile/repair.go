package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"raftsman.dev/hack/e2e/lib/members"
)

// step is something that root does on a connection. It can be repeated.
type step struct {
	name string
	do   func(context.Context, *grpc.ClientConn) error
}

// asRoot runs steps in order. It retries each on the members in turn, and fails if one takes more than repairLimit.
func (r *run) asRoot(ctx context.Context, steps ...step) error {
	for _, s := range steps {
		tries := 0
		err := members.Wait{Limit: repairLimit}.Until(ctx, func(ctx context.Context) error {
			tries++
			err := s.do(ctx, r.cluster.conns[root][tries%len(r.cluster.Members)])
			r.repairs.add(s.name, outcomeOf(err))
			return err
		})

		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			return fmt.Errorf("root cannot %s within %v: %w", s.name, repairLimit, err)
		}
	}
	return nil
}

// store writes what the attackers read, and notes the revision.
func (r *run) store(ctx context.Context) error {
	steps := []step{{"grant a lease", func(ctx context.Context, _ *grpc.ClientConn) error {
		leases := pb.NewLeaseClient(r.cluster.conns[owner][0])
		_, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: storedLease, TTL: 3600})
		return unless(err, rpctypes.ErrGRPCLeaseExist)
	}}}

	write := func(txn *pb.TxnRequest) {
		steps = append(steps, step{"store keys", func(ctx context.Context, conn *grpc.ClientConn) error {
			response, err := pb.NewKVClient(conn).Txn(ctx, txn)
			r.revision.Store(response.GetHeader().GetRevision())
			return err
		}})
	}

	const each = 125
	for first := 0; first < leasedKeys; first += each {
		write(tree([]int{each}, func(n int) *pb.RequestOp {
			return putOp(&pb.PutRequest{Key: numbered(leasedPrefix, first+n), Lease: storedLease})
		}))
	}
	for n := range largeKeys {
		put := &pb.PutRequest{Key: numbered(largePrefix, n), Value: newDraw(r.seed, n).bytes(largeBytes)}
		write(&pb.TxnRequest{Success: []*pb.RequestOp{putOp(put)}})
	}

	return r.asRoot(ctx, steps...)
}

// firstAid returns steps that free too little space to end the shortage.
func firstAid(compactAt int64) []step {
	return []step{deletePrefix(string(numbered(largePrefix, 0))), revoke(storedLease), compact(compactAt), disarm()}
}

// cleanUp returns the steps that remove all keys, and wait until a put succeeds. The attackers' leases remain.
func (r *run) cleanUp() []step {
	return []step{
		{"save a snapshot", saveSnapshot},
		{"list the leases", func(ctx context.Context, conn *grpc.ClientConn) error {
			_, err := pb.NewLeaseClient(conn).LeaseLeases(ctx, &pb.LeaseLeasesRequest{})
			return err
		}},
		deletePrefix(writer.prefix()),
		deletePrefix(owner.prefix()),
		deletePrefix(good.prefix()),
		compact(0),
		disarm(),
		{"put a key", func(ctx context.Context, conn *grpc.ClientConn) error {
			_, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("repaired")})
			return err
		}},
	}
}

// deletePrefix deletes the keys with a prefix. If the history of that does not fit on the disk, it does what the error
// advises: it deletes a smaller range and compacts.
func deletePrefix(prefix string) step {
	return step{"delete a prefix", func(ctx context.Context, conn *grpc.ClientConn) error {
		key, end := span(prefix)
		_, err := pb.NewKVClient(conn).DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key, RangeEnd: end})

		_, advice, found := strings.Cut(fmt.Sprint(err), "the disk has space for about ")
		var fit int64
		if _, scanErr := fmt.Sscan(advice, &fit); !found || scanErr != nil {
			return err
		}
		return errors.Join(err, deleteFirst(ctx, conn, key, end, max(fit/2, 1)))
	}}
}

// deleteFirst deletes at most the first n keys of a range, and compacts.
func deleteFirst(ctx context.Context, conn *grpc.ClientConn, key, end []byte, n int64) error {
	kv := pb.NewKVClient(conn)
	page, err := kv.Range(ctx, &pb.RangeRequest{Key: key, RangeEnd: end, Limit: n, KeysOnly: true})
	if err != nil || len(page.Kvs) == 0 {
		return err
	}

	last := page.Kvs[len(page.Kvs)-1].Key
	if _, err := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key, RangeEnd: append(last, 0)}); err != nil {
		return err
	}
	return compact(0).do(ctx, conn)
}

func revoke(lease int64) step {
	return step{"revoke a lease", func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := pb.NewLeaseClient(conn).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: lease})
		return unless(err, rpctypes.ErrGRPCLeaseNotFound)
	}}
}

// compact compacts at a revision; 0 means the newest.
func compact(revision int64) step {
	return step{"compact", func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		if revision == 0 {
			if revision, err = newestRevision(ctx, conn); err != nil {
				return err
			}
		}

		_, err = pb.NewKVClient(conn).Compact(ctx, &pb.CompactionRequest{Revision: revision})
		return unless(err, rpctypes.ErrGRPCCompacted)
	}}
}

// disarm does what `etcdctl alarm disarm` does.
func disarm() step {
	return step{"disarm", func(ctx context.Context, conn *grpc.ClientConn) error {
		maintenance := pb.NewMaintenanceClient(conn)
		list, err := maintenance.Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_GET})

		for _, a := range list.GetAlarms() {
			request := &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: a.MemberID, Alarm: a.Alarm}
			if _, err := maintenance.Alarm(ctx, request); err != nil {
				return err
			}
		}
		return err
	}}
}

func saveSnapshot(ctx context.Context, conn *grpc.ClientConn) error {
	stream, err := pb.NewMaintenanceClient(conn).Snapshot(ctx, &pb.SnapshotRequest{})
	for err == nil {
		_, err = stream.Recv()
	}
	return unless(err, io.EOF)
}

// compareMembers checks that all members have the same keys at one revision.
func (r *run) compareMembers() step {
	return step{"find equal members", func(ctx context.Context, conn *grpc.ClientConn) error {
		revision, err := newestRevision(ctx, conn)
		if err != nil {
			return err
		}

		hashes := map[uint32]bool{}
		for _, conn := range r.cluster.conns[root] {
			response, err := pb.NewMaintenanceClient(conn).HashKV(ctx, &pb.HashKVRequest{Revision: revision})
			if err != nil {
				return err
			}
			hashes[response.Hash] = true
		}

		if len(hashes) > 1 {
			return fmt.Errorf("the members have %d different hashes at revision %d", len(hashes), revision)
		}
		return nil
	}}
}

// newestRevision makes a linearizable read.
func newestRevision(ctx context.Context, conn *grpc.ClientConn) (int64, error) {
	response, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte(good.prefix())})
	return response.GetHeader().GetRevision(), err
}

// unless returns err, or nil if it is the harmless one.
func unless(err, harmless error) error {
	if errors.Is(err, harmless) {
		return nil
	}
	return err
}
