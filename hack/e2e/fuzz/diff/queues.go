package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/node/server/etcdapi/v3electionpb"
	"raftsman.dev/node/server/etcdapi/v3lockpb"
)

// queueKinds returns the requests of the Lock and Election services by name.
func queueKinds() map[string]kind {
	elections := v3electionpb.NewElectionClient
	all := map[string]kind{
		"Lock":     call(v3lockpb.NewLockClient, v3lockpb.LockClient.Lock).releasing(),
		"Unlock":   call(v3lockpb.NewLockClient, v3lockpb.LockClient.Unlock),
		"Campaign": call(elections, v3electionpb.ElectionClient.Campaign).releasing(),
		"Proclaim": call(elections, v3electionpb.ElectionClient.Proclaim),
		"Resign":   call(elections, v3electionpb.ElectionClient.Resign),
		"Leader":   call(elections, v3electionpb.ElectionClient.Leader),
		"Observe":  {request: &v3electionpb.LeaderRequest{}, do: observe},
	}

	for name, k := range all {
		all[name] = k.withQueueErrors()
	}
	return all
}

// withQueueErrors passes the errors of etcd, and not the errors of Raftsman, through queueError.
func (k kind) withQueueErrors() kind {
	do := k.do
	k.do = func(ctx context.Context, s *side, o op) (proto.Message, error) {
		m, err := do(ctx, s, o)
		if s.oracle {
			err = queueError(err)
		}
		return m, err
	}
	return k
}

// errSharedWatch ends a sequence without a result. In etcd all calls of a service wait on one watch stream, which keeps
// the token of the call that opened it. Whether that stream is still open for the next call depends on timing. See
// docs/reference/differences.md.
var errSharedWatch = status.Error(codes.Unavailable, "the call waited with the token of an earlier call")

// queueError gives etcd's refusal of a caller the code that it has in the other services, and in Raftsman. It returns
// errSharedWatch if etcd refused only the watch on keys that the caller had just read.
func queueError(err error) error {
	if errors.Is(err, io.EOF) { // Observe ends without the error of its watch
		return errSharedWatch
	}

	refusals := []error{rpctypes.ErrGRPCPermissionDenied, rpctypes.ErrGRPCUserEmpty, rpctypes.ErrGRPCInvalidAuthToken}
	for _, refusal := range refusals {
		ofCall := status.Error(codes.Unknown, status.Convert(refusal).Message())
		ofWatch := status.Error(codes.Unknown, refusal.Error())

		switch {
		case errors.Is(err, ofCall):
			return refusal
		case errors.Is(err, ofWatch):
			return errSharedWatch
		}
	}
	return err
}

// queueRequest is a request that waits in a queue.
type queueRequest interface {
	GetName() []byte
	GetLease() int64
}

// releasing makes a request that waits in a queue return: once its key exists, the keys before it are deleted.
func (k kind) releasing() kind {
	do := k.do
	k.do = func(ctx context.Context, s *side, o op) (m proto.Message, err error) {
		returned := make(chan struct{})
		go func() {
			defer close(returned)
			m, err = do(ctx, s, o)
		}()

		released := s.release(ctx, o, returned)
		<-returned
		if err != nil {
			return nil, err
		}

		_, read := s.readQueue(ctx, o) // the header of a campaign is older than the store's revision
		return m, errors.Join(released, read)
	}
	return k
}

// release waits until a request has returned, or has its key in the queue. It then deletes the keys before that one,
// the oldest first, so that the request returns at the same revision on both sides.
func (s *side) release(ctx context.Context, o op, returned <-chan struct{}) error {
	q := o.Req.(queueRequest)
	isOwn := func(x *mvccpb.KeyValue) bool { return string(x.Key) == fmt.Sprintf("%s/%x", q.GetName(), q.GetLease()) }

	var earlier []*mvccpb.KeyValue
	err := members.Wait{}.Until(ctx, func(ctx context.Context) error {
		select {
		case <-returned:
			return nil
		default:
		}

		keys, err := s.readQueue(ctx, o)
		if own := slices.IndexFunc(keys, isOwn); own >= 0 {
			earlier = keys[:own]
			return nil
		}
		return errors.Join(errors.New("the request has no key in its queue"), err)
	})

	for _, x := range earlier {
		_, deleted := pb.NewKVClient(s.conn(o.Member)).DeleteRange(ctx, &pb.DeleteRangeRequest{Key: x.Key})
		err = errors.Join(err, deleted)
	}
	return err
}

// readQueue returns the keys of a request's queue in their order, and records the store's revision.
func (s *side) readQueue(ctx context.Context, o op) ([]*mvccpb.KeyValue, error) {
	name := string(o.Req.(queueRequest).GetName())
	r, err := pb.NewKVClient(s.conn(o.Member)).Range(ctx, &pb.RangeRequest{
		Key:        []byte(name + "/"),
		RangeEnd:   []byte(name + "0"),
		SortTarget: pb.RangeRequest_CREATE,
	})
	s.head = max(s.head, r.GetHeader().GetRevision())
	return r.GetKvs(), err
}

// observe observes an election that has a leader, and changes the leader's value. It returns both responses as events.
func observe(ctx context.Context, s *side, o op) (proto.Message, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	q := o.Req.(*v3electionpb.LeaderRequest)
	elections := v3electionpb.NewElectionClient(s.conn(o.Member))
	if _, err := elections.Leader(ctx, q); err != nil { // without a leader, Observe sends nothing
		return nil, err
	}

	stream, err := elections.Observe(ctx, q)
	if err != nil {
		return nil, err
	}
	first, err := stream.Recv()
	if err != nil {
		return nil, err
	}

	put := &pb.PutRequest{Key: first.GetKv().GetKey(), Value: []byte("observed"), IgnoreLease: true}
	if _, err := pb.NewKVClient(s.conn(o.Member)).Put(ctx, put); err != nil {
		return nil, err
	}
	second, err := stream.Recv()
	if err != nil {
		return nil, err
	}

	events := []*mvccpb.Event{{Kv: first.GetKv()}, {Kv: second.GetKv()}}
	return &pb.WatchResponse{Header: second.GetHeader(), Events: events}, nil
}

// learnLeader records the result of a campaign.
func (s *side) learnLeader(m proto.Message) {
	if r, ok := m.(*v3electionpb.CampaignResponse); ok {
		s.leader = r.GetLeader()
	}
}

// queueLease returns the lease to which a request of the Lock or Election service attaches a key, or 0.
func queueLease(request proto.Message) int64 {
	switch q := request.(type) {
	case queueRequest:
		return q.GetLease()
	case *v3electionpb.ProclaimRequest:
		return q.GetLeader().GetLease()
	}
	return 0
}

// queueChoices returns the requests of the Lock and Election services. Both use the same names.
func (g *generator) queueChoices() []choice {
	name := func() []byte { return []byte(pick(g, "a", "a", "b", "")) }
	named := func(kind string) func() op {
		return func() op { return op{Kind: kind, Req: &v3electionpb.LeaderRequest{Name: name()}} }
	}

	return []choice{
		{12, func() op { return op{Kind: "Lock", Req: &v3lockpb.LockRequest{Name: name(), Lease: g.givenLease()}} }},
		{6, func() op { return op{Kind: "Unlock", Req: &v3lockpb.UnlockRequest{Key: g.leaderKey().GetKey()}} }},
		{20, func() op {
			r := &v3electionpb.CampaignRequest{Name: name(), Lease: g.givenLease(), Value: g.value()}
			return op{Kind: "Campaign", Req: r}
		}},
		{10, func() op {
			return op{Kind: "Proclaim", Req: &v3electionpb.ProclaimRequest{Leader: g.leaderKey(), Value: g.value()}}
		}},
		{5, func() op { return op{Kind: "Resign", Req: &v3electionpb.ResignRequest{Leader: g.leaderKey()}} }},
		{8, named("Leader")},
		{8, named("Observe")},
	}
}

// givenLease returns a lease other than 0, for which each side would choose its own ID, and so its own key.
func (g *generator) givenLease() int64 {
	for {
		if id := g.lease(); id != 0 {
			return id
		}
	}
}

// leaderKey returns the result of the last campaign, sometimes with another revision or lease, or nil.
func (g *generator) leaderKey() *v3electionpb.LeaderKey {
	if g.oracle.leader == nil || g.rarely(10) {
		return nil
	}

	leader := proto.CloneOf(g.oracle.leader)
	if g.rarely(6) {
		leader.Rev++ // not 0, which would create a key behind the first one: release expects none there
	}
	if g.rarely(6) {
		leader.Lease = g.givenLease()
	}
	return leader
}

// withQueueOutcomes adds the outcomes of the Lock and Election services.
func withQueueOutcomes(all map[string][]string) map[string][]string {
	const (
		denied   = "PermissionDenied: etcdserver: permission denied"
		noLease  = "Unknown: etcdserver: requested lease not found"
		noKey    = `Unknown: "leader" field must be provided`
		noLeader = "Unknown: election: no leader"
	)

	all["Lock"] = []string{"ok", denied, noLease}
	all["Unlock"] = []string{"ok", "Unknown: etcdserver: key is not provided"}
	all["Campaign"] = []string{"ok", denied, noLease}
	all["Proclaim"] = []string{"ok", noKey, "Unknown: election: not leader"}
	all["Resign"] = []string{"ok", noKey}
	all["Leader"] = []string{"ok", denied, noLeader}
	all["Observe"] = []string{"ok"}
	return all
}
