package transport

import (
	"errors"
	"net"
	"syscall"
)

// Obstacle is the step at which the dials to a peer fail. Unlike the error, which has ports and addresses, it stays the
// same from attempt to attempt, so a status can show it.
//
// A peer has several addresses, and the greatest of their obstacles explains most. After a Pod has moved while DNS is
// down, its last IP address does not answer, but DNS is why this member does not find the new address.
type Obstacle int

const (
	ObstacleNone Obstacle = iota // no dial has failed since the last connection
	ObstacleNoAnswer
	ObstacleRefused
	ObstacleUnknownName // DNS works; in Kubernetes a Pod that does not run has no record
	ObstacleDNS
	ObstacleHandshake
	ObstacleOtherMember // see Occupant
	ObstacleEmptyMember
)

// String returns the obstacle for people; empty for ObstacleNone.
func (o Obstacle) String() string {
	return [...]string{
		ObstacleNoAnswer:    "no answer: down, or blocked by a firewall or network policy",
		ObstacleRefused:     "connection refused",
		ObstacleUnknownName: "name not found in DNS: not running, or a wrong name",
		ObstacleDNS:         "DNS lookups fail",
		ObstacleHandshake:   "the TLS or peer handshake fails: see the log",
		ObstacleOtherMember: "a member with other data answers at its address",
		ObstacleEmptyMember: "an empty member with another ID answers at its address",
	}[o]
}

// obstacleOf classifies the error of one dial or lookup.
func obstacleOf(err error) Obstacle {
	dns, isDNS := errors.AsType[*net.DNSError](err)
	op, isOp := errors.AsType[*net.OpError](err)
	timed, isTimed := errors.AsType[net.Error](err)

	switch {
	case isDNS && dns.IsNotFound:
		return ObstacleUnknownName
	case isDNS: // before the timeouts, because a lookup can time out too
		return ObstacleDNS
	case errors.Is(err, syscall.ECONNREFUSED):
		return ObstacleRefused
	case isOp && op.Op == "dial", isTimed && timed.Timeout():
		return ObstacleNoAnswer
	}
	return ObstacleHandshake
}

// Occupant is another member that answers at the address which a peer has in the membership. The zero value means none.
type Occupant struct {
	Identity
	DialedAt string
}

func (o Occupant) obstacle() Obstacle {
	switch {
	case o.Member == 0:
		return ObstacleNone
	case o.Cluster == 0:
		return ObstacleEmptyMember
	}
	return ObstacleOtherMember
}

// dialError says that a peer has answered at none of its addresses.
type dialError struct {
	error
	obstacle Obstacle
	occupant Occupant
}

func (e dialError) Unwrap() error { return e.error }
