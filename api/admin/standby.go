package admin

import (
	"context"
	"fmt"
	"net/http"
	"time"
)

// RolePath is the path of a RoleRequest. A member without an operator serves it on its client port too, to root.
const RolePath = "/v1/role"

// WrongPassword is the message with which a member rejects a password in HTTP basic authentication.
const WrongPassword = "the user name or the password is wrong"

// RoleRequest makes a cluster a standby, or asks for its promotion. Any member accepts it, and it is idempotent. The
// request stays in force until another one replaces it.
type RoleRequest struct {
	ClusterID string `json:"clusterID"`
	// Standby closes the cluster to clients at once. Otherwise a standby is promoted as soon as that is allowed.
	Standby bool `json:"standby,omitempty"`
	// Confirmation is any text that the cluster has not seen as its last confirmation. It records that a person knows
	// the source to be lost, and accepts the loss of writes. It acts only once.
	Confirmation string `json:"confirmation,omitempty"`
	// Detach, which needs a confirmation, makes the standby an independent copy of a source that may be alive.
	Detach bool `json:"detach,omitempty"`
	// AwaitsRelease, which excludes a confirmation, permits only a promotion that loses no write.
	AwaitsRelease bool `json:"awaitsRelease,omitempty"`
}

// SetRole makes a cluster a standby, or asks for its promotion.
func (c Client) SetRole(ctx context.Context, base string, request RoleRequest) error {
	return c.do(ctx, http.MethodPost, base, RolePath, request, nil)
}

// RoleStatus returns a member's status from its client port, where a standby cannot log a user in for Status.
func (c Client) RoleStatus(ctx context.Context, base string) (status Status, err error) {
	err = c.do(ctx, http.MethodGet, base, RolePath, nil, &status)
	return status, err
}

// StandbyPhase is what the leader of a standby is doing.
type StandbyPhase string

const (
	StandbyWaiting     StandbyPhase = "Waiting"     // for the source's first delta, or for its next backup
	StandbyLoading     StandbyPhase = "Loading"     // a backup
	StandbyFollowing   StandbyPhase = "Following"   // the archive, as far as the source has stored it
	StandbyStalled     StandbyPhase = "Stalled"     // see Standby.Problem
	StandbyHandingOver StandbyPhase = "HandingOver" // the former owner archives its last changes
	StandbyHandedOver  StandbyPhase = "HandedOver"  // it has released the location, which has no successor yet
	StandbyDiverged    StandbyPhase = "Diverged"    // it keeps writes that the new owner lacks
)

// Standby is a member's report on a cluster that is a standby.
type Standby struct {
	// The first three fields come from the RoleRequest in force. IsRefused is set if the confirmation has been used up
	// without a promotion, which Status.Promotion explains.
	Promote       bool   `json:"promote,omitempty"`
	AwaitsRelease bool   `json:"awaitsRelease,omitempty"`
	Confirmation  string `json:"confirmation,omitempty"`
	IsRefused     bool   `json:"isRefused,omitempty"`
	// IsMigration is set if the source is a live cluster. Status.Migration then describes the progress.
	IsMigration bool `json:"isMigration,omitempty"`
	// Branch identifies the source's history that the data belongs to, and Revision is the revision of the data.
	// Revision is 0 while the standby has no complete state.
	Branch   string `json:"branch,omitempty"`
	Revision int64  `json:"revision,omitempty"`
	// Until is the time before which the source has acknowledged no write that the standby lacks, or zero if that is
	// unknown. LagSeconds is its age. An idle source reports the time only once a minute.
	Until      time.Time `json:"until,omitzero"`
	LagSeconds float64   `json:"lagSeconds,omitempty"`

	// The remaining fields are set only on the leader.

	Phase    StandbyPhase `json:"phase,omitempty"`
	Location string       `json:"location,omitempty"`
	// Owner is the ID of the cluster that is followed, and SourceRevision is the newest revision that it has stored.
	Owner          string `json:"owner,omitempty"`
	SourceRevision int64  `json:"sourceRevision,omitempty"`
	// IsReleased is set if the owner has stopped serving and released the location, so that a promotion loses nothing.
	IsReleased bool `json:"isReleased,omitempty"`
	// SignaturesVerified is set if the standby accepts only objects that a trusted key has signed.
	SignaturesVerified bool `json:"signaturesVerified,omitempty"`
	// Problem explains why the standby does not follow, and Obstacle why a requested promotion has not happened.
	Problem  string `json:"problem,omitempty"`
	Obstacle string `json:"obstacle,omitempty"`
}

// LagRevisions returns the number of revisions that the source has stored and the standby lacks.
func (s *Standby) LagRevisions() int64 { return max(s.SourceRevision-s.Revision, 0) }

// IsSettled reports whether the standby does what it should: it follows, or waits for a successor after a switchover.
func (s *Standby) IsSettled() bool {
	return s.Phase == StandbyFollowing || s.Phase == StandbyHandedOver
}

// Describe returns one line about the leader's report. It contains no numbers that change while the standby follows.
func (s *Standby) Describe() string {
	var text string
	switch s.Phase {
	case StandbyLoading:
		text = fmt.Sprintf("loading a backup of cluster %s from %s", s.Owner, s.Location)
	case StandbyFollowing:
		text = fmt.Sprintf("following cluster %s in %s", s.Owner, s.Location)
		if s.IsReleased {
			text += ", which has stopped serving for a switchover"
		}
		if !s.SignaturesVerified {
			text += "; signatures are " + Unchecked + ", because no public key is configured"
		}
	case StandbyHandingOver:
		text = "archiving the last changes for a switchover"
	case StandbyHandedOver:
		text = "all changes are archived, and the location is released: promote a standby, or this cluster again"
	case StandbyStalled, StandbyDiverged:
		text = "not following"
	default:
		text = "waiting for the source"
	}

	if s.Problem != "" {
		text += ": " + s.Problem
	}
	if s.Obstacle != "" && s.Obstacle != s.Problem {
		text += "; the promotion waits: " + s.Obstacle
	}
	return text
}

// DescribeLoss states which writes a promotion without a switchover loses. The arguments are as in Standby.
func DescribeLoss(revision int64, until time.Time) string {
	if until.IsZero() { // the cluster still has its own data
		return fmt.Sprintf("any writes after revision %d are lost, as are all writes of a cluster that has replaced "+
			"this one", revision)
	}
	return fmt.Sprintf("any writes after revision %d are lost, all from %s or later",
		revision, until.UTC().Format(time.RFC3339))
}
