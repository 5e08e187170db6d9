package etcdapi

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/server/etcdapi/forwarding"
	"raftsman.dev/node/server/intercept"
)

// listTimeout is how long another member may take to list its connections. It is well below the 5 s that a migration
// waits for the whole list.
const listTimeout = 3 * time.Second

// connectionsServer implements admin.ConnectionsFullMethod. The member that gets the request asks all others, because
// the caller may reach the cluster only through a load balancer.
type connectionsServer struct {
	services Services
	// collecting has a token while the other members are asked, which bounds the memory for their responses.
	collecting chan struct{}
}

func (s connectionsServer) serve(stream grpc.ServerStream) error {
	ctx := stream.Context()
	if err := stream.RecvMsg(&emptypb.Empty{}); err != nil {
		return err
	}
	if intercept.FromMember(ctx) {
		return sendJSON(stream, s.services.Connections(ctx))
	}
	if err := s.services.Serving(); err != nil {
		return err
	}

	select {
	case s.collecting <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	all := s.collect(ctx)
	<-s.collecting
	return sendJSON(stream, all)
}

// collect merges the connections of all members.
func (s connectionsServer) collect(ctx context.Context) admin.Connections {
	self := raft.MemberID(s.services.Header().MemberID)
	others := slices.DeleteFunc(slices.Clone(s.services.Members().Members), func(m raft.Member) bool {
		return m.ID == self || m.Unassigned
	})

	lists := make([]admin.Connections, len(others))
	errs := make([]error, len(others))
	var requests sync.WaitGroup
	for i, m := range others {
		requests.Go(func() { lists[i], errs[i] = s.ask(ctx, m.ID) })
	}
	requests.Wait()

	all := s.services.Connections(ctx)
	for i, list := range lists {
		switch {
		case status.Code(errs[i]) == codes.Unimplemented:
			all.Unlisted = append(all.Unlisted, fmt.Sprintf("member %s runs an older release", others[i].Name))
		case errs[i] != nil:
			all.Unlisted = append(all.Unlisted,
				fmt.Sprintf("member %s does not answer (%v)", others[i].Name, status.Code(errs[i])))
		}

		all.IsTruncated = all.IsTruncated || list.IsTruncated
		for _, group := range list.Groups {
			all.Add(group)
		}
	}
	return all
}

// ask requests another member's own connections.
func (s connectionsServer) ask(ctx context.Context, id raft.MemberID) (list admin.Connections, err error) {
	conn, err := forwarding.DialMember(s.services, id)
	if err != nil {
		return list, err
	}
	defer forwarding.Discard(conn)

	ctx, cancel := context.WithTimeout(intercept.WithForwardedCaller(ctx), listTimeout)
	defer cancel()

	var response wrapperspb.BytesValue
	if err := conn.Invoke(ctx, admin.ConnectionsFullMethod, &emptypb.Empty{}, &response); err != nil {
		return list, err
	}
	err = json.Unmarshal(response.GetValue(), &list)
	return list, err
}
