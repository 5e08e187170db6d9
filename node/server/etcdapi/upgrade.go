package etcdapi

import (
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"

	"raftsman.dev/api/admin"
)

// finalize raises the cluster version, and responds with the old and the new version (admin.FinalizeFullMethod).
func (s Services) finalize(stream grpc.ServerStream) error {
	if err := stream.RecvMsg(&emptypb.Empty{}); err != nil {
		return err
	}
	if err := s.Serving(); err != nil {
		return err
	}

	from, to, err := s.Upgrade.FinalizeUpgrade(stream.Context())
	if err != nil {
		return err
	}
	return sendJSON(stream, admin.Finalized{From: from.String(), To: to.String()})
}
