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

	for _, revision := range request.Revisions {
		time, err := view.TimeOf(kv.Revision(revision))
		if err != nil {
			return response, err
		}
		response.Times = append(response.Times, time)
	}
	if request.Before == 0 {
		return response, nil
	}

	last, outOfOrder, err := view.RevisionBefore(request.Before)
	response.Boundary = times.Boundary{
		Last:       int64(last),
		Compacted:  last < view.Compacted(),
		OutOfOrder: int64(outOfOrder),
	}
	return response, err
}
