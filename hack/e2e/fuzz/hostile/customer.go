package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/hack/e2e/lib/members"
)

// envCustomer is set in the process of the well-behaved user, and holds its target in JSON.
const envCustomer = "RAFTSMAN_HOSTILE_CUSTOMER"

const (
	// workEvery is the interval at which the well-behaved user begins an operation, whether or not earlier ones have
	// ended.
	workEvery = 25 * time.Millisecond
	// keylessFor is how long its lease has no key.
	keylessFor = 200 * time.Millisecond
	lockTTL    = 15 // seconds
)

// target is where the well-behaved user finds the cluster.
type target struct {
	Dir       string   // of the group, with its certificates
	Addresses []string // of the client ports
}

// measurement is the result of one request of the well-behaved user.
type measurement struct {
	Request string
	Member  int
	Took    time.Duration // from the scheduled time
	Late    time.Duration // the part of Took before the request began, which the members do not cause
	Moved   bool          // to another member, because the first one was unavailable
	Outcome string
	Error   string // empty after a success
}

// customer is the well-behaved user. It has a process of its own, because in the process of the attackers it
// would wait behind their goroutines and their garbage collections.
type customer struct {
	target
	tls   *tls.Config
	conns []*grpc.ClientConn // by member

	mu  sync.Mutex
	out *json.Encoder
}

// runCustomer is the process of the well-behaved user. It works until its standard input ends, and writes a measurement
// for each request to its standard output.
func runCustomer(ctx context.Context, encodedTarget string) (err error) {
	c := &customer{out: json.NewEncoder(os.Stdout)}
	if err := json.Unmarshal([]byte(encodedTarget), &c.target); err != nil {
		return fmt.Errorf("read %s: %w", envCustomer, err)
	}

	group := members.Group{Dir: c.Dir}
	if c.tls, err = group.ClientTLS(string(good)); err != nil {
		return err
	}

	for _, address := range c.Addresses {
		conn, err := dial(address, c.tls)
		if err != nil {
			return err
		}
		defer conn.Close()
		c.conns = append(c.conns, conn)
	}

	stop := background(ctx, c.work)
	defer stop()
	_, err = io.Copy(io.Discard, os.Stdin)
	return err
}

// visit is one operation of the customer, with one or more requests.
type visit struct {
	*customer
	ctx    context.Context
	due    time.Time // of the next request
	member int
	conn   *grpc.ClientConn
	key    []byte
	moved  bool // during the current request
}

// work begins operations on all members in turn until ctx ends, and waits for them.
func (c *customer) work(ctx context.Context) {
	operations := []func(*visit){
		(*visit).put, (*visit).get, (*visit).update, (*visit).list, (*visit).watch,
		(*visit).put, (*visit).delete, (*visit).lock, (*visit).login, (*visit).connect, (*visit).gateway,
	}

	var all sync.WaitGroup
	defer all.Wait()

	began := time.Now()
	for n := 0; ctx.Err() == nil; n++ {
		v := &visit{
			customer: c,
			ctx:      context.WithoutCancel(ctx),
			due:      began.Add(time.Duration(n) * workEvery),
			member:   n % members.Size,
			conn:     c.conns[n%members.Size],
			key:      numbered(good.prefix(), n%1000),
		}
		all.Go(func() { operations[n%len(operations)](v) })
		pause(ctx, time.Until(began.Add(time.Duration(n+1)*workEvery)))
	}
}

// measure runs a request, writes its measurement, and reports whether it succeeded.
func (v *visit) measure(name string, request func(context.Context) error) bool {
	ctx, cancel := context.WithTimeout(v.ctx, stallLimit)
	defer cancel()

	m := measurement{Request: name, Member: v.member, Late: time.Since(v.due)}
	err := request(ctx)

	// A member that lags for 3 s sends its clients away. As with etcd's client, the request continues at the next one.
	for v.moved = false; status.Code(err) == codes.Unavailable && ctx.Err() == nil; err = request(ctx) {
		pause(ctx, workEvery)
		v.moved = true
		v.member = (v.member + 1) % members.Size
		v.conn = v.conns[v.member]
	}

	m.Moved = v.moved
	m.Took = time.Since(v.due)
	v.due = time.Now()

	m.Outcome = outcomeOf(err)
	if err != nil {
		m.Error = err.Error()
	}

	v.mu.Lock()
	defer v.mu.Unlock()
	_ = v.out.Encode(m) // if nobody reads it, the standard input has ended too
	return err == nil
}

func (v *visit) put() {
	v.measure("put", func(ctx context.Context) error {
		_, err := pb.NewKVClient(v.conn).Put(ctx, &pb.PutRequest{Key: v.key, Value: letters()[:10_000]})
		return err
	})
}

func (v *visit) get() {
	v.measure("get", func(ctx context.Context) error {
		_, err := pb.NewKVClient(v.conn).Range(ctx, &pb.RangeRequest{Key: v.key})
		return err
	})
}

// update sends the transaction with which a kube-apiserver creates an object.
func (v *visit) update() {
	v.measure("txn", func(ctx context.Context) error {
		_, err := pb.NewKVClient(v.conn).Txn(ctx, &pb.TxnRequest{
			Compare: []*pb.Compare{{Key: v.key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{}}},
			Success: []*pb.RequestOp{putOp(&pb.PutRequest{Key: v.key, Value: letters()[:1000]})},
			Failure: []*pb.RequestOp{rangeOp(&pb.RangeRequest{Key: v.key})},
		})
		return err
	})
}

func (v *visit) list() {
	v.measure("list", func(ctx context.Context) error {
		key, end := span(good.prefix())
		_, err := pb.NewKVClient(v.conn).Range(ctx, &pb.RangeRequest{Key: key, RangeEnd: end, Limit: 50})
		return err
	})
}

func (v *visit) delete() {
	v.measure("delete", func(ctx context.Context) error {
		_, err := pb.NewKVClient(v.conn).DeleteRange(ctx, &pb.DeleteRangeRequest{Key: v.key})
		return err
	})
}

// watch creates a watcher, puts its key, and waits for the event.
func (v *visit) watch() {
	v.measure("watch", func(ctx context.Context) error {
		stream, err := pb.NewWatchClient(v.conn).Watch(ctx)
		if err != nil {
			return err
		}

		_ = stream.Send(createWatch(&pb.WatchCreateRequest{Key: v.key})) // Recv returns the reason of a failure
		response, err := stream.Recv()
		if err == nil && !response.Canceled {
			_, err = pb.NewKVClient(v.conn).Put(ctx, &pb.PutRequest{Key: v.key})
		}
		if err == nil && !response.Canceled {
			response, err = stream.Recv()
		}

		if err == nil && len(response.Events) == 0 {
			err = fmt.Errorf("no event: %s", response.CancelReason)
		}
		return err
	})
}

// lock holds a key with a lease, as a lock does. The lease must remain the one that it has granted.
func (v *visit) lock() {
	var id int64

	held := v.measure("lease grant", func(ctx context.Context) error {
		response, err := pb.NewLeaseClient(v.conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: lockTTL})
		id = response.GetID()
		return err
	})

	v.due = v.due.Add(keylessFor)
	pause(v.ctx, time.Until(v.due))
	held = held && v.measure("lease put", func(ctx context.Context) error {
		_, err := pb.NewKVClient(v.conn).Put(ctx, &pb.PutRequest{Key: append(v.key, "/lock"...), Lease: id})
		return err
	})

	held = held && v.measure("lease renewal", func(ctx context.Context) error {
		stream, err := pb.NewLeaseClient(v.conn).LeaseKeepAlive(ctx)
		if err != nil {
			return err
		}

		_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: id}) // Recv returns the reason of a failure
		response, err := stream.Recv()
		if err == nil && response.TTL != lockTTL {
			err = fmt.Errorf("another user has ended or replaced the lease: its TTL is %d", response.TTL)
		}
		return err
	})

	if held {
		v.measure("lease revocation", func(ctx context.Context) error {
			_, err := pb.NewLeaseClient(v.conn).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: id})
			if v.moved && status.Code(err) == codes.NotFound { // the first attempt has revoked it
				return nil
			}
			return err
		})
	}
}

func (v *visit) login() {
	v.measure("login", func(ctx context.Context) error {
		request := &pb.AuthenticateRequest{Name: string(good), Password: goodPassword}
		_, err := pb.NewAuthClient(v.conn).Authenticate(ctx, request)
		return err
	})
}

func (v *visit) connect() {
	v.measure("connect and get", func(ctx context.Context) error {
		conn, err := dial(v.Addresses[v.member], v.tls)
		if err != nil {
			return err
		}
		defer conn.Close()

		_, err = newestRevision(ctx, conn)
		return err
	})
}

func (v *visit) gateway() {
	v.measure("get in JSON", func(ctx context.Context) error {
		url := "https://" + v.Addresses[v.member] + "/v3/kv/range"
		body := encodeJSON(&pb.RangeRequest{Key: v.key})
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
		if err != nil {
			return err
		}

		transport := &http.Transport{TLSClientConfig: v.tls.Clone(), DisableKeepAlives: true}
		response, err := transport.RoundTrip(request)
		if err != nil {
			return status.Error(codes.Unavailable, err.Error())
		}
		defer response.Body.Close()

		outcome := readOutcome(ctx, response)
		if response.StatusCode == http.StatusServiceUnavailable {
			return status.Error(codes.Unavailable, outcome)
		}
		if outcome != served {
			return errors.New(outcome)
		}
		return nil
	})
}
