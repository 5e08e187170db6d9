package etcdapi

import (
	"context"
	"errors"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/raft"
)

type clusterServer struct {
	pb.UnimplementedClusterServer
	b      Services
	leader *leaderConn
}

// MemberAdd adds the unjoined member that responds at one of the peer URLs. It always adds a learner: a new voter
// without data would reduce the cluster's fault tolerance.
func (s *clusterServer) MemberAdd(ctx context.Context, r *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	if !r.GetIsLearner() {
		return nil, status.Error(
			codes.FailedPrecondition, "raftsman: a member is added as a learner and promoted once it has caught up: "+
				"use member add --learner, then member promote")
	}
	add := func() (*pb.MemberAddResponse, error) {
		m, all, err := s.b.Cluster.Add(ctx, r.GetPeerURLs())
		return &pb.MemberAddResponse{Header: s.header(), Member: toMember(m), Members: toMembers(all)}, err
	}
	return serveOrForward(ctx, s.leader, notRepeatable,
		add, remoteCall(r, pb.NewClusterClient, pb.ClusterClient.MemberAdd))
}

// MemberPromote turns a learner that has caught up into a voter.
func (s *clusterServer) MemberPromote(
	ctx context.Context,
	r *pb.MemberPromoteRequest,
) (*pb.MemberPromoteResponse, error) {
	promote := func() (*pb.MemberPromoteResponse, error) {
		all, err := s.b.Promote(ctx, raft.MemberID(r.GetID()))
		return &pb.MemberPromoteResponse{Header: s.header(), Members: toMembers(all)}, err
	}
	return serveOrForward(ctx, s.leader, notRepeatable, promote,
		remoteCall(r, pb.NewClusterClient, pb.ClusterClient.MemberPromote))
}

// MemberUpdate changes a member's peer URL.
func (s *clusterServer) MemberUpdate(ctx context.Context, r *pb.MemberUpdateRequest) (*pb.MemberUpdateResponse, error) {
	update := func() (*pb.MemberUpdateResponse, error) {
		all, err := s.b.Move(ctx, raft.MemberID(r.GetID()), r.GetPeerURLs())
		return &pb.MemberUpdateResponse{Header: s.header(), Members: toMembers(all)}, err
	}
	return serveOrForward(ctx, s.leader, notRepeatable, update,
		remoteCall(r, pb.NewClusterClient, pb.ClusterClient.MemberUpdate))
}

// MemberRemove removes a member. If that is the leader, it steps down before its response reaches a follower that has
// forwarded the request. The follower then finds the result in the next leader's membership.
func (s *clusterServer) MemberRemove(ctx context.Context, r *pb.MemberRemoveRequest) (*pb.MemberRemoveResponse, error) {
	id := raft.MemberID(r.GetID())
	remove := func() (*pb.MemberRemoveResponse, error) {
		all, err := s.b.Remove(ctx, id)
		return &pb.MemberRemoveResponse{Header: s.header(), Members: toMembers(all)}, err
	}
	_, wasMember := s.b.Members().Find(id)
	out, err := serveOrForward(ctx, s.leader, notRepeatable, remove,
		remoteCall(r, pb.NewClusterClient, pb.ClusterClient.MemberRemove))
	if !wasMember || !errors.Is(err, rpctypes.ErrGRPCLeaderChanged) || s.b.CatchUp(ctx) != nil {
		return out, err
	}

	all := s.b.Members()
	if _, isMember := all.Find(id); isMember {
		return out, err
	}
	return &pb.MemberRemoveResponse{Header: s.header(), Members: toMembers(all)}, nil
}

// MemberList lists this member's current membership, after a barrier if the request is linearizable.
func (s *clusterServer) MemberList(ctx context.Context, r *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	if r.GetLinearizable() {
		if err := s.b.Barrier(ctx); err != nil {
			return nil, err
		}
		if _, err := s.b.AuthState().RightsOf(callerOf(ctx)); err != nil { // the user may be deleted by now
			return nil, err
		}
	}

	members := toMembers(s.b.Members())
	if caller, ok := peer.FromContext(ctx); ok && s.b.ClientScheme != nil {
		_, secure := caller.AuthInfo.(credentials.TLSInfo)
		for _, m := range members {
			m.ClientURLs = withScheme(m.ClientURLs, s.b.ClientScheme(secure))
		}
	}

	return &pb.MemberListResponse{Header: s.header(), Members: members}, nil
}

// withScheme returns a copy of the URLs with another scheme, unless that is "".
func withScheme(urls []string, scheme string) (all []string) {
	for _, u := range urls {
		if _, rest, ok := strings.Cut(u, "://"); ok && scheme != "" {
			u = scheme + "://" + rest
		}
		all = append(all, u)
	}
	return all
}

// header returns a header without a revision, as in etcd: the store's revision is unrelated to the membership.
func (s *clusterServer) header() *pb.ResponseHeader { return header(s.b, 0) }

func toMember(m raft.Member) *pb.Member {
	return &pb.Member{
		ID:         uint64(m.ID),
		Name:       m.Name,
		PeerURLs:   []string{"http://" + m.PeerAddress},
		ClientURLs: m.ClientURLs,
		IsLearner:  m.Suffrage == raft.SuffrageLearner || m.Suffrage == raft.SuffrageIncoming,
	}
}

func toMembers(all raft.Membership) []*pb.Member {
	var out []*pb.Member
	for _, m := range all.Members {
		out = append(out, toMember(m))
	}
	return out
}
