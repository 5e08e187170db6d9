package main

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"raftsman.dev/hack/e2e/lib/kubeobjects"
)

// kinds are the types of objects that are written.
type kinds struct{ pods, leases, events *kubeobjects.Kind }

func newKinds() kinds { return kinds{kubeobjects.Pods(), kubeobjects.Leases(), kubeobjects.Events()} }

// The proportions of a cluster with 5,000 nodes.
const (
	podsPerNode = 30
	// Of writesPerRound writes, podWrites are of Pods, one creates an Event, and the others renew Lease objects.
	writesPerRound = 31
	podWrites      = 20
	// Of podLifetime writes of Pods, one is a deletion, one a creation, and the others are updates.
	podLifetime = 8
)

// A write is repeated after retryPause if an attempt fails, for at most writeTimeout.
const (
	retryPause   = 5 * time.Millisecond
	writeTimeout = time.Minute
)

// apiServer is the state that all writers share.
type apiServer struct {
	kinds
	encrypted bool

	serials atomic.Int64 // the last one that an object has got
	retries atomic.Int64 // attempts of writes that have failed

	eventLease struct {
		sync.Mutex
		id      int64
		granted time.Time
		keys    int
	}
}

// object is a key that a writer owns.
type object struct {
	serial   int
	revision int64 // of its last write; 0 if it does not exist
}

func (a *apiServer) newObject() object { return object{serial: int(a.serials.Add(1))} }

// leaseForEvent returns the etcd lease for a new Event. As in kube-apiserver, one serves for 60 s or 1,000 keys.
func (a *apiServer) leaseForEvent(ctx context.Context, conn *grpc.ClientConn) (int64, error) {
	lease := &a.eventLease
	lease.Lock()
	defer lease.Unlock()

	if lease.keys == 1000 || time.Since(lease.granted) > time.Minute {
		err := a.retry(ctx, writeTimeout, func(ctx context.Context) error {
			granted, err := pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 3660})
			lease.id = granted.GetID()
			return err
		})
		if err != nil {
			return 0, fmt.Errorf("grant a lease for Events: %w", err)
		}

		lease.granted = time.Now()
		lease.keys = 0
	}

	lease.keys++
	return lease.id, nil
}

// retry calls attempt until it succeeds, each time with the given time limit.
func (a *apiServer) retry(ctx context.Context, limit time.Duration, attempt func(context.Context) error) error {
	for began := time.Now(); ; pause(ctx, retryPause) {
		limited, cancel := context.WithTimeout(ctx, limit)
		err := attempt(limited)
		cancel()

		if err == nil || ctx.Err() != nil || time.Since(began) > writeTimeout {
			return err
		}
		a.retries.Add(1)
	}
}

// connections are those to one member. An API server has one for each type.
type connections struct{ pods, leases, events *grpc.ClientConn }

// writer sends one write at a time. No other writer changes its objects.
type writer struct {
	api          *apiServer
	to           connections
	attemptLimit time.Duration
	random       *rand.Rand

	pods, leases []object
	deleted      *object // the Pod to replace with the next write of a Pod, if any
	step         int     // number of writes of the mix, plus an offset
	podStep      int     // the same for writes of Pods
	buffer       []byte
}

// written describes a successful write.
type written struct {
	revision int64 // 0 if it is unknown
	bytes    int   // of the value
	isPod    bool
}

// next sends the next write of the mix.
func (w *writer) next(ctx context.Context) (written, error) {
	w.step++

	// The factor spreads the types evenly over a round.
	position := w.step * 12 % writesPerRound
	switch {
	case position < podWrites:
		return w.nextPod(ctx)
	case position < writesPerRound-1:
		return w.put(ctx, w.to.leases, w.api.leases, &w.leases[w.random.IntN(len(w.leases))], 0)
	}

	lease, err := w.api.leaseForEvent(ctx, w.to.events)
	if err != nil {
		return written{}, err
	}
	return w.put(ctx, w.to.events, w.api.events, new(w.api.newObject()), lease)
}

// nextPod updates, deletes or creates a Pod. A creation follows each deletion, so that the number of Pods is constant.
func (w *writer) nextPod(ctx context.Context) (written, error) {
	w.podStep++
	if pod := w.deleted; pod != nil {
		w.deleted = nil
		*pod = w.api.newObject()
		return w.putPod(ctx, pod)
	}
	if w.podStep%podLifetime != 0 {
		return w.updatePod(ctx)
	}

	pod := &w.pods[w.random.IntN(len(w.pods))]
	w.deleted = pod
	key, _ := w.api.pods.Object(&w.buffer, pod.serial, 0)
	request := &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key}}

	err := w.commit(ctx, w.to.pods, key, pod, &pb.RequestOp{Request: request})
	return written{revision: pod.revision, isPod: true}, err
}

// updatePod updates a random Pod. If a Pod was deleted, it creates the successor instead.
func (w *writer) updatePod(ctx context.Context) (written, error) {
	if w.deleted != nil {
		return w.nextPod(ctx)
	}
	return w.putPod(ctx, &w.pods[w.random.IntN(len(w.pods))])
}

func (w *writer) putPod(ctx context.Context, pod *object) (written, error) {
	return w.put(ctx, w.to.pods, w.api.pods, pod, 0)
}

// put creates or updates an object. lease is the ID of its etcd lease, or 0.
func (w *writer) put(
	ctx context.Context,
	conn *grpc.ClientConn,
	kind *kubeobjects.Kind,
	o *object,
	lease int64,
) (written, error) {
	key, value := w.encode(kind, o.serial, o.revision)
	err := w.commit(ctx, conn, key, o, putOp(key, value, lease))
	return written{revision: o.revision, bytes: len(value), isPod: kind == w.api.pods}, err
}

// encode returns the key and the value of an object, which are valid until the next call. To a store, an encrypted
// value is random bytes, and a new nonce makes every version unrelated to the previous one.
func (w *writer) encode(kind *kubeobjects.Kind, serial int, version int64) (key, value []byte) {
	key, value = kind.Object(&w.buffer, serial, version)
	if w.api.encrypted {
		fillRandom(value, w.random)
	}
	return key, value
}

// commit applies the operation if the key still has the object's revision, and updates that revision.
func (w *writer) commit(ctx context.Context, conn *grpc.ClientConn, key []byte, o *object, op *pb.RequestOp) error {
	request := guardedTxn(key, pb.Compare_EQUAL, o.revision, op)
	var response *pb.TxnResponse
	attempts := 0

	err := w.api.retry(ctx, w.attemptLimit, func(ctx context.Context) (err error) {
		attempts++
		response, err = pb.NewKVClient(conn).Txn(ctx, request)
		return err
	})

	switch {
	case err != nil:
		return fmt.Errorf("write %s: %w", key, err)
	case response.Succeeded:
		o.revision = response.Header.Revision
		return nil
	case attempts == 1:
		return fmt.Errorf("key %s has changed since revision %d, although no other client writes it", key, o.revision)
	}

	// An earlier attempt was applied.
	o.revision = 0
	for _, kv := range response.Responses[0].GetResponseRange().GetKvs() {
		o.revision = kv.ModRevision
	}
	return nil
}

// guardedTxn returns the transaction with which kube-apiserver writes: it compares the key's ModRevision, and then
// either applies the operation or reads the key.
func guardedTxn(key []byte, result pb.Compare_CompareResult, revision int64, op *pb.RequestOp) *pb.TxnRequest {
	return &pb.TxnRequest{
		Compare: []*pb.Compare{{
			Key:         key,
			Target:      pb.Compare_MOD,
			Result:      result,
			TargetUnion: &pb.Compare_ModRevision{ModRevision: revision},
		}},
		Success: []*pb.RequestOp{op},
		Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}},
	}
}

func putOp(key, value []byte, lease int64) *pb.RequestOp {
	put := &pb.PutRequest{Key: key, Value: value, Lease: lease}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}}
}

// The numbers of keys in a page of a client's list, and of an API server's full read.
const (
	listPage     = 500
	fullReadPage = 10_000
)

// readPage sends a range request and skips the values of the response.
func readPage(ctx context.Context, conn *grpc.ClientConn, request *pb.RangeRequest) (p page, err error) {
	err = conn.Invoke(ctx, pb.KV_Range_FullMethodName, request, &p,
		grpc.ForceCodecV2(newSkimCodec()), grpc.MaxCallRecvMsgSize(math.MaxInt32))
	return p, err
}

// list reads all keys with a prefix at a revision, in pages of limit keys, and returns their number.
func list(ctx context.Context, conn *grpc.ClientConn, prefix string, revision, limit int64) (keys int, err error) {
	request := &pb.RangeRequest{
		Key:      []byte(prefix),
		RangeEnd: []byte(clientv3.GetPrefixRangeEnd(prefix)),
		Revision: revision,
		Limit:    limit,
	}

	for {
		p, err := readPage(ctx, conn, request)
		if err != nil {
			return 0, fmt.Errorf("list %s at revision %d: %w", prefix, revision, err)
		}
		if p.newest > revision {
			return 0, fmt.Errorf("the list of %s at revision %d has a key of revision %d", prefix, revision, p.newest)
		}

		keys += p.keys
		if !p.more {
			return keys, nil
		}
		request.Key = append(p.lastKey, 0)
	}
}

// currentRevision returns the store's revision, by a linearizable read.
func currentRevision(ctx context.Context, conn *grpc.ClientConn) (int64, error) {
	response, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("/registry/health")})
	return response.GetHeader().GetRevision(), err
}
