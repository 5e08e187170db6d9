package main

import (
	"context"
	"fmt"
	"time"

	"github.com/google/go-cmp/cmp"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/testing/protocmp"

	"raftsman.dev/node/server/etcdapi/v3electionpb"
)

// opTimeout is the time limit for one request.
const opTimeout = 20 * time.Second

// side is one of the two stores, with the state that is known from its responses.
type side struct {
	*store
	oracle          bool
	ctx             context.Context
	kinds           map[string]kind
	streams         map[int]*stream
	auth            *authState
	head, compacted int64
	// compactions are the revisions of all compactions.
	compactions map[int64]bool
	// deletedPuts are the revisions in which a transaction has put a key and then deleted it.
	deletedPuts []int64
	// leader is the result of the last campaign; nil if there was none.
	leader *v3electionpb.LeaderKey
	// alarms are the active alarms.
	alarms []*pb.AlarmMember
	// written is the number of requests that may have written. seen holds its value when a member last caught up.
	written int
	seen    map[int]int
}

func newSide(ctx context.Context, s *store, oracle bool) *side {
	return &side{
		store:       s,
		oracle:      oracle,
		ctx:         ctx,
		kinds:       kinds(),
		streams:     map[int]*stream{},
		auth:        newAuthState(),
		head:        1,
		compactions: map[int64]bool{},
		seen:        map[int]int{},
	}
}

func (s *side) conn(member int) *grpc.ClientConn { return s.conns[member%len(s.conns)] }

// outcome is the result of a request: a response, or a gRPC code and text.
type outcome struct {
	resp proto.Message
	code codes.Code
	text string
	// unknown is set if the request failed for a temporary reason, such as an election.
	unknown bool
}

// failure returns the outcome of a request that has failed.
func failure(err error) outcome {
	st := status.Convert(err)
	return outcome{code: st.Code(), text: st.Message(), unknown: st.Code() == codes.Unavailable}
}

// run sends a request and waits for its outcome.
func (s *side) run(o op) outcome {
	timeout := opTimeout
	if o.Count > 0 {
		timeout = bulkTimeout
	}
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()

	k := s.kinds[o.Kind]
	if k.own != nil && k.own(o.Req) {
		if err := s.catchUp(ctx, o.Member); err != nil {
			return outcome{code: status.Code(err), text: "catch up: " + err.Error(), unknown: true}
		}
	}
	if !k.reads {
		s.written++
	}

	m, err := k.do(s.auth.as(ctx, o.User), s, o)
	if s.oracle {
		err = hideNoPassword(err)
	}
	if err != nil {
		return failure(err)
	}
	if m == nil {
		return outcome{}
	}

	s.learn(o, m)
	s.learnLeader(m)
	s.learnAlarms(o, m)
	s.auth.learn(o.Req, m)
	s.auth.learnOwner(o)
	plain(o.Req, m)
	return outcome{resp: m}
}

// catchUp waits until the member has applied all earlier writes, with a linearizable read that needs no user.
func (s *side) catchUp(ctx context.Context, member int) error {
	if len(s.conns) == 1 || s.seen[member] == s.written {
		return nil
	}
	_, err := pb.NewAuthClient(s.conn(member)).AuthStatus(s.auth.as(ctx, ""), &pb.AuthStatusRequest{})
	if err == nil {
		s.seen[member] = s.written
	}
	return err
}

// learn records the revisions in a response.
func (s *side) learn(o op, m proto.Message) {
	if h, ok := m.(interface{ GetHeader() *pb.ResponseHeader }); ok {
		s.head = max(s.head, h.GetHeader().GetRevision())
	}
	if q, ok := o.Req.(*pb.TxnRequest); ok && deletedOwnPut(q, m.(*pb.TxnResponse)) {
		s.deletedPuts = append(s.deletedPuts, s.head)
	}
	if q, ok := o.Req.(*pb.CompactionRequest); ok {
		s.compacted = max(s.compacted, q.GetRevision())
		s.compactions[q.GetRevision()] = true
	}
}

// forgetIdentity clears cluster ID, member ID and term in every header of a message.
func forgetIdentity(m proto.Message) {
	_ = protorange.Range(m.ProtoReflect(), func(p protopath.Values) error { // the function never fails
		if inner, ok := p.Index(-1).Value.Interface().(protoreflect.Message); ok {
			if h, ok := inner.Interface().(*pb.ResponseHeader); ok {
				h.ClusterId = 0
				h.MemberId = 0
				h.RaftTerm = 0
			}
		}
		return nil
	})
}

// String returns the outcome in short form.
func (o outcome) String() string {
	if o.code != codes.OK || o.text != "" {
		return fmt.Sprintf("%s: %s", o.code, o.text)
	}
	if o.resp == nil {
		return "nothing"
	}
	text := oneLine(o.resp)
	return "{" + text[:min(len(text), 2000)] + "}"
}

// differ returns the difference between two outcomes, field by field. It is empty if they are equal.
func differ(a, b outcome) string {
	switch {
	case a.code != b.code || a.text != b.text:
		return fmt.Sprintf("- etcd:     %s\n+ raftsman: %s\n", a, b)
	case proto.Equal(a.resp, b.resp):
		return ""
	}
	return differMessages(a.resp, b.resp)
}

// maxShown is the maximum length of a printed difference in bytes.
const maxShown = 10_000

// differMessages returns the difference between two messages, or between two collections of messages. Lines with - are
// etcd's, lines with + are Raftsman's.
func differMessages(a, b any) string {
	text := cmp.Diff(a, b, protocmp.Transform())
	return text[:min(len(text), maxShown)]
}
