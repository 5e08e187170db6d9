package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/node/store/limit"
)

// everythingName is the name by which RUN selects checkEverything.
const everythingName = "everything at once"

// The member of checkEverything, and what it has to hold in addition to the most leases that it accepts.
const (
	smallMemoryBytes = 128 << 20

	manyUsers       = 1000 // each with a role of its own
	permissionsEach = 2    // per role
	tokensEach      = 16   // per user, which fills the member's cache of tokens
	manyLongKeys    = 10_000
	listedValues    = 12 // of largeBytes each
)

// The load on the filled member.
const (
	listers     = 4
	putters     = 8
	largePuts   = 40 // per putter
	fillClients = 512
)

// checkEverything fills everything that a small member keeps in memory, and then sends large reads and writes. It
// repeats that load after a restart, and finally lets root repair the member.
func checkEverything(ctx context.Context, c config, dir string) (err error) {
	r := &run{config: c, began: time.Now(), repairs: newTally()}
	system := members.Raftsman([]string{c.raftsman}, "--insecure", "--bcrypt-cost=4").WithSize(1)
	if r.cluster, err = startWithAuth(ctx, system, dir, members.Limits{Memory: smallMemoryBytes}); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.cluster.close()) }()

	for _, stage := range []struct {
		name string
		do   func(context.Context) error
	}{
		{"fill users and roles", r.fillAuth},
		{"fill the cache of tokens", r.fillTokens},
		{"fill the leases", r.fillLeases},
		{"store long keys and large values", r.fillKeys},
		{"list and put", r.listAndPut},
		{"kill and start the member", r.killAndStart},
		{"list and put again", r.listAndPut},
		{"repair", r.repairFilled},
	} {
		if err := stage.do(ctx); err != nil {
			// The connections of a process close before its exit is reported.
			await(ctx, time.Second, func() bool { return r.cluster.Ended() != nil })
			err = errors.Join(err, r.cluster.Ended(), r.cluster.CheckNoOOM(), r.cluster.Tails())
			return fmt.Errorf("%s: %s: %w", everythingName, stage.name, err)
		}

		memory, err := r.cluster.Anonymous()
		if err != nil {
			return err
		}
		r.say("%s: %s: done, and the member uses %d MiB", everythingName, stage.name, memory>>20)
	}
	return errors.Join(r.cluster.Ended(), r.cluster.CheckNoOOM())
}

// inParallel calls f with the numbers below n, from the given number of clients, until a call fails. Each call has
// repairLimit to finish.
func inParallel(ctx context.Context, clients, n int, f func(ctx context.Context, i int) error) error {
	all, running := errgroup.WithContext(ctx)
	all.SetLimit(clients)
	for i := 0; i < n && running.Err() == nil; i++ {
		all.Go(func() error {
			ctx, cancel := context.WithTimeout(running, repairLimit)
			defer cancel()
			return f(ctx, i)
		})
	}
	return all.Wait()
}

func manyUserName(i int) string { return fmt.Sprint("u", i) }

// fillAuth adds many small users, roles and permissions, and then long permissions until the member rejects one.
func (r *run) fillAuth(ctx context.Context) error {
	auth := pb.NewAuthClient(r.cluster.conns[root][0])
	permit := func(ctx context.Context, role string, key []byte) error {
		permission := &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: key}
		_, err := auth.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: permission})
		return err
	}

	// Each change rewrites all users and roles, so that more clients would only wait for each other.
	const clients = 16
	err := inParallel(ctx, clients, manyUsers, func(ctx context.Context, i int) error {
		var errs []error
		note := func(_ any, err error) { errs = append(errs, err) }

		name := manyUserName(i)
		note(auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: name, Password: goodPassword}))
		note(auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: name}))
		note(auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: name, Role: name}))
		for n := range permissionsEach {
			errs = append(errs, permit(ctx, name, numbered("", n)))
		}
		return errors.Join(errs...)
	})
	if err != nil {
		return err
	}

	long := strings.Repeat("p", limit.KeyBytes-8)
	err = inParallel(ctx, 1, 2*limit.AuthBytes/len(long), func(ctx context.Context, i int) error {
		return permit(ctx, manyUserName(i), numbered(long, i))
	})
	return wantLimit(err, limit.ErrAuthBytes)
}

// wantLimit returns nil if err reports the given limit.
func wantLimit(err error, want limit.Error) error {
	if err == nil || !strings.Contains(err.Error(), want.Error()) {
		return errors.Join(fmt.Errorf("want the error %q", want.Error()), err)
	}
	return nil
}

// fillTokens makes the member verify different tokens. Two tokens of a user differ only if they expire in different
// seconds.
func (r *run) fillTokens(ctx context.Context) error {
	conn := r.cluster.conns[unknownUser][0]
	useToken := func(ctx context.Context, i int) error {
		request := &pb.AuthenticateRequest{Name: manyUserName(i), Password: goodPassword}
		login, err := pb.NewAuthClient(conn).Authenticate(ctx, request)
		if err != nil {
			return err
		}

		ctx = metadata.AppendToOutgoingContext(ctx, "token", login.Token)
		_, err = pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: numbered("", 0)})
		return err
	}

	for range tokensEach {
		if err := inParallel(ctx, 32, manyUsers, useToken); err != nil {
			return err
		}
		pause(ctx, time.Second)
	}
	return nil
}

// fillLeases grants leases until the member rejects one, and attaches a key to each.
func (r *run) fillLeases(ctx context.Context) error {
	conn := r.cluster.conns[root][0]
	grant := func(ctx context.Context, i int) error {
		_, err := pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: int64(i + 1), TTL: 86_400})
		return err
	}
	if err := inParallel(ctx, fillClients, limit.DefaultLeases, grant); err != nil {
		return err
	}
	if err := wantLimit(grant(ctx, limit.DefaultLeases), limit.ErrLeases); err != nil {
		return err
	}

	const each = 125
	return inParallel(ctx, 4, limit.DefaultLeases/each, func(ctx context.Context, i int) error {
		_, err := pb.NewKVClient(conn).Txn(ctx, tree([]int{each}, func(n int) *pb.RequestOp {
			n += i * each
			return putOp(&pb.PutRequest{Key: numbered(leasedPrefix, n), Lease: int64(n + 1)})
		}))
		return err
	})
}

// fillKeys stores keys that differ only at their end, so that no index can shorten them, and the values to be listed.
func (r *run) fillKeys(ctx context.Context) error {
	kv := pb.NewKVClient(r.cluster.conns[root][0])
	long := writer.prefix() + strings.Repeat("k", limit.KeyBytes-32)
	err := inParallel(ctx, 8, manyLongKeys, func(ctx context.Context, i int) error {
		_, err := kv.Put(ctx, &pb.PutRequest{Key: numbered(long, i)})
		return err
	})
	if err != nil {
		return err
	}

	return inParallel(ctx, 1, listedValues, func(ctx context.Context, i int) error {
		_, err := kv.Put(ctx, &pb.PutRequest{Key: numbered(largePrefix, i), Value: newDraw(1, i).bytes(largeBytes)})
		return err
	})
}

// listAndPut lists the large values for as long as other clients put large values. The member may reject a part of the
// requests for lack of memory, or close one user's connection in favor of the other user, but must serve some requests
// of each kind.
func (r *run) listAndPut(ctx context.Context) error {
	var lists, puts atomic.Int64
	count := func(served *atomic.Int64, err error) error {
		switch {
		case err == nil:
			served.Add(1)
		case status.Code(err) != codes.Unavailable && !strings.Contains(err.Error(), "too many requests"):
			return err
		}
		return r.cluster.Ended()
	}

	list := func(ctx context.Context, _ int) error {
		request := &pb.RangeRequest{}
		request.Key, request.RangeEnd = span(largePrefix)
		response, err := pb.NewKVClient(r.cluster.conns[reader][0]).Range(ctx, request)
		return count(&lists, complete(err, len(response.GetKvs()), listedValues))
	}
	put := func(ctx context.Context, i int) error {
		request := &pb.PutRequest{Key: numbered(writer.prefix(), i%putters), Value: newDraw(1, i).bytes(largeBytes)}
		_, err := pb.NewKVClient(r.cluster.conns[writer][0]).Put(ctx, request)
		return count(&puts, err)
	}

	var putsEnded atomic.Bool
	clients, ctx := errgroup.WithContext(ctx)
	clients.Go(func() error {
		defer putsEnded.Store(true)
		return inParallel(ctx, putters, putters*largePuts, put)
	})
	for range listers {
		clients.Go(func() (err error) {
			for err == nil && !putsEnded.Load() {
				err = inParallel(ctx, 1, 1, list)
			}
			return err
		})
	}
	if err := clients.Wait(); err != nil {
		return err
	}

	r.say("%s: served %d lists, and %d of %d puts", everythingName, lists.Load(), puts.Load(), putters*largePuts)
	if lists.Load() == 0 || puts.Load() == 0 {
		return errors.New("the member has rejected all lists or all puts")
	}
	return nil
}

func (r *run) killAndStart(ctx context.Context) error {
	if err := errors.Join(r.cluster.CheckNoOOM(), r.cluster.Kill()); err != nil {
		return err
	}
	return r.cluster.Start(ctx)
}

func (r *run) repairFilled(ctx context.Context) error {
	return r.asRoot(ctx, append(r.cleanUp(), revoke(storedLease))...)
}
