package revert

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"raftsman.dev/api/times"
	"raftsman.dev/cmd/internal/output"
)

// errNoTimes matches the errors of a cluster that does not record when its revisions were written.
var errNoTimes = errors.New("times are not available")

// writeTime is the Unix time at which a revision was written, or 0 if the cluster has not recorded it.
type writeTime int64

func (t writeTime) String() string {
	if t == 0 {
		return "unknown time"
	}

	at := time.Unix(int64(t), 0)
	return fmt.Sprintf("%s (%s ago)", at.UTC().Format(time.RFC3339), output.Duration(time.Since(at)))
}

// convertTimes sends a request of package times, with retries.
func (s *store) convertTimes(ctx context.Context, request times.Request) (response times.Response, err error) {
	encoded, err := json.Marshal(request)
	if err != nil {
		return response, err
	}

	reply, err := retry(ctx, func(ctx context.Context) (*wrapperspb.BytesValue, error) {
		var reply wrapperspb.BytesValue
		return &reply, s.conn.Invoke(ctx, times.FullMethod, wrapperspb.Bytes(encoded), &reply)
	})
	switch status.Code(err) {
	case codes.OK:
		return response, json.Unmarshal(reply.GetValue(), &response)
	case codes.Unimplemented:
		return response, fmt.Errorf("%w: etcd and Raftsman 0.2 do not record them", errNoTimes)
	case codes.FailedPrecondition:
		return response, fmt.Errorf("%w: %s", errNoTimes, status.Convert(err).Message())
	}
	return response, fmt.Errorf("read the times of changes from %s: %w", s.name, withRemedy(err))
}

// timesOf returns the times at which the revisions were written.
func (s *store) timesOf(ctx context.Context, revisions ...int64) (map[int64]writeTime, error) {
	written := map[int64]writeTime{}
	for part := range slices.Chunk(revisions, times.MaxRevisions) {
		response, err := s.convertTimes(ctx, times.Request{Revisions: part})
		if err != nil {
			return nil, err
		}
		if len(response.Times) != len(part) {
			return nil, fmt.Errorf("%s has sent %d times for %d revisions", s.name, len(response.Times), len(part))
		}

		for i, revision := range part {
			written[revision] = writeTime(response.Times[i])
		}
	}
	return written, nil
}

// chooseRevision returns the revision that the cluster had at the start of a second, and prints its choice. It fails
// unless the recorded times determine that revision.
func (s *store) chooseRevision(ctx context.Context, second time.Time, out *printer, next hints) (int64, error) {
	byRevision := "list the changes, and use --to-revision:\n  " + next.base
	response, err := s.convertTimes(ctx, times.Request{Before: max(second.Unix(), 1)})
	if errors.Is(err, errNoTimes) {
		return 0, fmt.Errorf("%w. Instead, %s", err, byRevision)
	}
	if err != nil {
		return 0, err
	}

	boundary := response.Boundary
	following := boundary.Last + 1
	written, err := s.timesOf(ctx, boundary.Last, following, boundary.OutOfOrder)
	if err != nil {
		return 0, err
	}

	wanted := second.UTC().Format(time.RFC3339)
	switch {
	case boundary.OutOfOrder > 0:
		return 0, fmt.Errorf("the time %s is ambiguous, because a member was paused or its clock was wrong: "+
			"revision %d was written at %v, but revision %d at %v. Instead, %s",
			wanted, following, written[following], boundary.OutOfOrder, written[boundary.OutOfOrder], byRevision)
	case boundary.Compacted && written[following] == 0: // another compaction has just happened
		return 0, fmt.Errorf("the state at %s is compacted: %s", wanted, next.fromCopy)
	case boundary.Compacted:
		return 0, fmt.Errorf("the state at %s is compacted, and the earliest time of %s is %v: %s",
			wanted, s.name, written[following]+1, next.fromCopy)
	// Revision Last is from before the cluster's creation, restore, migration or upgrade to 0.3.
	case written[boundary.Last] == 0 && written[following] == 0:
		return 0, fmt.Errorf("%s has recorded no change with a time yet. Instead, %s", s.name, byRevision)
	case written[boundary.Last] == 0:
		return 0, fmt.Errorf("%s has recorded no change before %s: its first change with a time is revision %d, at "+
			"%v. To undo that change and all later changes, run:\n  %s --to-revision %d\nFor an earlier state, %s",
			s.name, wanted, following, written[following], next.resume, boundary.Last, next.fromCopy)
	}

	fmt.Fprintf(out, "At the start of %s, by the members' clocks, %s was at revision %d.\n", wanted, s.name,
		boundary.Last)
	fmt.Fprintf(out, "  Revision %d was written at %v.\n", boundary.Last, written[boundary.Last])
	if written[following] != 0 {
		fmt.Fprintf(out, "  Revision %d was written at %v.\n", following, written[following])
	}
	return boundary.Last, nil
}
