package etcdapi

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/api/times"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/version"
)

// convertTimes serves the method of package times. The read is linearizable, because the caller may have learned its
// revisions from another member.
func (s Services) convertTimes(stream grpc.ServerStream) error {
	request, err := receiveJSON[times.Request](stream)
	if err != nil {
		return err
	}
	if err := s.awaitReadable(stream.Context(), linearizableRead); err != nil {
		return err
	}

	response, err := s.readTimes(stream.Context(), request)
	if err != nil {
		return err
	}
	return sendJSON(stream, response)
}

func (s Services) readTimes(ctx context.Context, request times.Request) (response times.Response, err error) {
	slot := slotOf(ctx)
	defer slot.Release()
	view := s.View().Within(ctx, kv.Budget{Step: slot.Step})
	defer view.Close()

	if view.Version() < version.RevisionTimes {
		return response, status.Errorf(codes.FailedPrecondition,
			"the cluster records them only after its upgrade to %v is finalized", version.RevisionTimes)
	}

	now := s.Time()
	if now.IsConfirmed() {
		response.NowMillis = now.Time.UnixMilli()
	}

	revisions := make([]kv.Revision, len(request.Revisions))
	for i, revision := range request.Revisions {
		revisions[i] = kv.Revision(revision)
	}
	response.Times, err = view.TimesOf(revisions)
	if err != nil || request.Before == 0 {
		return response, err
	}

	boundary, err := view.RevisionBefore(request.Before, now.Time.Unix())
	response.Boundary = times.Boundary{
		Last:       int64(boundary.Last),
		Compacted:  boundary.Last < view.Compacted(),
		OutOfOrder: int64(boundary.InDoubt),
	}
	return response, err
}
