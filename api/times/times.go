// Package times defines a gRPC method that members serve in addition to etcd's API. It converts revisions to the times
// at which they were written, and a time to a revision. Any user may call it, because it reveals no keys.
//
// The method takes a Request and returns a Response. Each is encoded as JSON in a google.protobuf.BytesValue. All times
// are Unix times in seconds, by the clocks of a majority of the members. A cluster whose version records no
// times responds with the code FailedPrecondition.
package times

import "fmt"

// The names of the method.
const (
	Service    = "raftsman.History"
	Method     = "Times"
	FullMethod = "/" + Service + "/" + Method
)

// MaxRevisions is the maximum number of revisions in a Request.
const MaxRevisions = 1000

// Request specifies what to convert. Both fields are optional.
type Request struct {
	// Revisions are the revisions whose times are requested.
	Revisions []int64 `json:"revisions,omitempty"`
	// Before is the time for which a Boundary is requested.
	Before int64 `json:"before,omitempty"`
}

// Validate returns an error if the request is too large.
func (r Request) Validate() error {
	if len(r.Revisions) > MaxRevisions {
		return fmt.Errorf("it has %d revisions: send at most %d", len(r.Revisions), MaxRevisions)
	}
	return nil
}

// Response answers a Request.
type Response struct {
	// Times has one element for each of Request.Revisions. It is 0 for a revision that is compacted, is in the future,
	// or has no recorded time. The revisions from before an upgrade to 0.3, a restore or a migration have none,
	// and neither has a write that a member received while no majority of the clocks agreed.
	Times    []int64  `json:"times,omitempty"`
	Boundary Boundary `json:"boundary,omitzero"`
	// NowMillis is the cluster's current Unix time in milliseconds, or 0 if the member cannot confirm it.
	NowMillis int64 `json:"nowMillis,omitempty"`
}

// Boundary divides the history at the time Request.Before.
type Boundary struct {
	// Last is the revision before the first revision that was written at or after that time. If there is no such
	// revision, Last is the newest revision.
	Last int64 `json:"last"`
	// Compacted is set if Last is compacted. The true boundary may then be earlier still.
	Compacted bool `json:"compacted,omitempty"`
	// OutOfOrder is 0 if Last is certain. Otherwise it is a later revision, and the times of the revisions up to it are
	// missing or contradict each other, because a member's clock was wrong or a member was paused.
	OutOfOrder int64 `json:"outOfOrder,omitempty"`
}
