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

// clockTolerance is the largest difference between this machine's clock and the cluster's time that is ignored. Each of
// the two may be a second off.
const clockTolerance = 2 * time.Second

// writeTime is the Unix time at which a revision was written, or 0 if the cluster has not recorded it.
type writeTime int64

func (t writeTime) String() string {
	if t == 0 {
		return "unknown time"
	}

	at := time.Unix(int64(t), 0)
	if time.Until(at) > clockTolerance {
		return at.UTC().Format(time.RFC3339) + " (in the future)"
	}
	return fmt.Sprintf("%s (%s ago)", at.UTC().Format(time.RFC3339), output.Duration(time.Since(at)))
}

func describeTime(revision int64, t writeTime) string {
	if t == 0 {
		return fmt.Sprintf("revision %d has no time", revision)
	}
	return fmt.Sprintf("revision %d is dated %v", revision, t)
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

// timesOf returns the times at which the revisions were written, in the same order.
func (s *store) timesOf(ctx context.Context, revisions ...int64) ([]writeTime, error) {
	written := make([]writeTime, 0, len(revisions))
	for part := range slices.Chunk(revisions, times.MaxRevisions) {
		response, err := s.convertTimes(ctx, times.Request{Revisions: part})
		if err != nil {
			return nil, err
		}
		if len(response.Times) != len(part) {
			return nil, fmt.Errorf("%s has sent %d times for %d revisions", s.name, len(response.Times), len(part))
		}

		for _, t := range response.Times {
			written = append(written, writeTime(t))
		}
	}
	return written, nil
}

// boundaryAt returns the boundary at the start of a second, and the least by which the cluster's time is ahead of this
// machine's clock. That is negative if it is behind, and 0 if the cluster does not report its time.
func (s *store) boundaryAt(ctx context.Context, second time.Time) (_ times.Boundary, lead time.Duration, _ error) {
	sent := time.Now()
	response, err := s.convertTimes(ctx, times.Request{Before: max(second.Unix(), 1)})
	if response.NowMillis != 0 {
		now := time.UnixMilli(response.NowMillis)
		lead = min(max(0, time.Until(now)), now.Sub(sent))
	}
	return response.Boundary, lead, err
}

// chooseRevision returns the revision that the cluster had at the start of a second, and prints its choice. It fails
// unless the recorded times determine that revision. The error wraps errCompacted if that revision is compacted.
func (s *store) chooseRevision(ctx context.Context, second time.Time, out *printer, next hints) (int64, error) {
	byRevision := "list the changes, and use --to-revision:\n  " + next.base
	boundary, lead, err := s.boundaryAt(ctx, second)
	if errors.Is(err, errNoTimes) {
		return 0, fmt.Errorf("%w. Instead, %s", err, byRevision)
	}
	if err != nil {
		return 0, err
	}

	wanted := second.UTC().Format(time.RFC3339)
	if lead.Abs() > clockTolerance {
		if err := s.checkOwnClock(ctx, second, boundary, lead, out); err != nil {
			return 0, fmt.Errorf("%w. Instead, %s", err, byRevision)
		}
	}

	last, following := boundary.Last, boundary.Last+1
	written, err := s.timesOf(ctx, last, following, boundary.OutOfOrder)
	if err != nil {
		return 0, err
	}
	lastTime, followingTime := written[0], written[1]

	switch {
	case boundary.OutOfOrder > 0:
		doubtful := describeTime(following, followingTime)
		if boundary.OutOfOrder > following {
			doubtful += ", and " + describeTime(boundary.OutOfOrder, written[2])
		}
		return 0, fmt.Errorf("the time %s is ambiguous, because a member was paused or its clock was wrong: %s. "+
			"Instead, %s", wanted, doubtful, byRevision)
	case boundary.Compacted && followingTime == 0: // another compaction has just happened
		return 0, fmt.Errorf("the state at %s %w: %s", wanted, errCompacted, next.fromCopy)
	case boundary.Compacted:
		return 0, fmt.Errorf("the state at %s %w, and the earliest time of %s is %v: %s",
			wanted, errCompacted, s.name, followingTime+1, next.fromCopy)
	// Revision Last is from before the cluster's creation, restore, migration or upgrade to 0.3.
	case lastTime == 0 && followingTime == 0:
		return 0, fmt.Errorf("%s has recorded no change with a time yet. Instead, %s", s.name, byRevision)
	case lastTime == 0:
		return 0, fmt.Errorf("%s has recorded no change before %s: its first change with a time is revision %d, at "+
			"%v. To undo that change and all later changes, run:\n  %s --to-revision %d\nFor an earlier state, %s",
			s.name, wanted, following, followingTime, next.resume, last, next.fromCopy)
	}

	fmt.Fprintf(out, "At the start of %s, by the members' clocks, %s was at revision %d.\n", wanted, s.name, last)
	fmt.Fprintf(out, "  Revision %d was written at %v.\n", last, lastTime)
	if followingTime != 0 {
		fmt.Fprintf(out, "  Revision %d was written at %v.\n", following, followingTime)
	}
	return last, nil
}

// checkOwnClock handles a cluster whose time differs from this machine's clock by lead. The user may have read the
// second from either, so checkOwnClock returns an error if the two give different revisions.
func (s *store) checkOwnClock(
	ctx context.Context, second time.Time, byCluster times.Boundary, lead time.Duration, out *printer,
) error {
	lead = lead.Round(time.Second)
	byMachine, _, err := s.boundaryAt(ctx, second.Add(lead))
	if err != nil {
		return err
	}

	difference := fmt.Sprintf("the clocks of this machine and of %s differ by %v", s.name, lead.Abs())
	if byMachine != byCluster {
		return fmt.Errorf("the time %s is ambiguous, because %s", second.UTC().Format(time.RFC3339), difference)
	}
	fmt.Fprintln(out.stderr, "warning:", difference)
	return nil
}
