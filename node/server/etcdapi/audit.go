package etcdapi

import (
	"cmp"
	"context"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/raft"
)

// audit logs a call that has ended. Without a valid token, the caller is the user of the certificate.
func (a *Authorizer) audit(ctx context.Context, method string, request any, err error) {
	remote, result := "", "ok"
	if p, ok := peer.FromContext(ctx); ok {
		remote = p.Addr.String()
	}
	if err != nil {
		result = status.Convert(toStatus(err)).Message()
	}

	caller := cmp.Or(callerOf(ctx).Name, certificateUser(ctx), "anonymous")
	line := []any{
		"caller", caller,
		"remote", remote,
		"call", method,
		"result", result,
	}
	if target := auditTarget(request); target != "" {
		line = append(line, "target", target)
	}
	if FromMember(ctx) {
		line = append(line, "forwarded", true)
	}

	a.Log.Info("audit", line...)
}

// auditTarget describes the object of a request. It selects single fields, so that no password is logged, and shortens
// them, because refused callers choose them, too.
func auditTarget(request any) string {
	switch r := request.(type) {
	case *pb.AuthUserGrantRoleRequest:
		return fmt.Sprintf("%.400s %.400s", r.GetUser(), r.GetRole())
	case *pb.AuthUserRevokeRoleRequest:
		return fmt.Sprintf("%.400s %.400s", r.GetName(), r.GetRole())
	case *pb.AuthRoleGrantPermissionRequest:
		return fmt.Sprintf("%.400s %v %.400q %.400q",
			r.GetName(), r.GetPerm().GetPermType(), r.GetPerm().GetKey(), r.GetPerm().GetRangeEnd())
	case *pb.AuthRoleRevokePermissionRequest:
		return fmt.Sprintf("%.400s %.400q %.400q", r.GetRole(), r.GetKey(), r.GetRangeEnd())
	case *pb.MemberAddRequest:
		return fmt.Sprintf("%.400s", fmt.Sprint(r.GetPeerURLs()))
	case *pb.MoveLeaderRequest:
		return raft.MemberID(r.GetTargetID()).String()
	case interface{ GetID() uint64 }:
		return raft.MemberID(r.GetID()).String()
	case interface{ GetName() string }:
		return fmt.Sprintf("%.400s", r.GetName())
	case interface{ GetRole() string }:
		return fmt.Sprintf("%.400s", r.GetRole())
	}
	return ""
}
