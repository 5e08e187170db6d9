package membership

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/runner"
)

// This file has the two sides of a claim, by which an empty data directory gets the ID of a member that was added
// before it started. claim.go in package raft describes the steps, and why they are safe.

// ErrNewID stops a member that has taken the ID under which it was added. It must start again, because all its
// components were created with its previous ID.
var ErrNewID = errors.New("the member has taken the ID under which it was added, and must start again")

// recordAssignments assigns an unassigned member to the empty directory at its address. This member leads. It only reads what
// the transport has found in its attempts to connect, so an address that does not answer delays nothing.
func (s *Service) recordAssignments(ctx context.Context, now *runner.Status) {
	for _, p := range s.Transport.Peers() {
		x, _ := now.Membership.Find(p.ID)
		found := p.Occupant
		if !x.Unassigned || found.DialedAt != x.PeerAddress || found.Cluster != 0 {
			continue
		}

		claim := raft.Assignment{
			ID:         x.ID,
			Assignee:   found.Member,
			Name:       found.Name,
			ClientURLs: transportURLs(found.ClientURLs),
		}

		// A change that the core refuses is repeated by the next call.
		if _, err := s.Change(ctx, raft.Change{ExpectedConfig: now.Config, Assignments: []raft.Assignment{claim}}); err == nil {
			s.Logger.Info("an added member has started", "peer", found.Name, "member", x.ID.String())
			return
		}
	}
}

// isExpected reports whether a membership has an unassigned member at this member's address.
func (b *Bootstrapper) isExpected(m raft.Membership, seen survey) bool {
	self := b.service.Self
	return slices.ContainsFunc(m.Members, func(x raft.Member) bool {
		leadsHere := x.PeerAddress == self.PeerAddress || seen.answers[x.PeerAddress].Member == self.ID
		return x.Unassigned && leadsHere
	})
}

// takeAssignedID gives this empty member the ID that it has assigned according to a peer, and stops the member. That
// cannot be undone, so a quorum must confirm the claim first.
func (b *Bootstrapper) takeAssignedID(
	ctx context.Context,
	cluster raft.ClusterID,
	id raft.MemberID,
	seen survey,
) *obstacle {
	s := b.service

	// The peer URL may be a mistake, or long forgotten. That cluster must not come to depend on this member's vote.
	belongsToCluster := func(listed InitialMember) bool { return seen.answers[listed.Address].Cluster == cluster }
	if !b.joinOnly() && !slices.ContainsFunc(b.InitialCluster, belongsToCluster) {
		return newObstacle("this member is configured for a new cluster, but an existing cluster has added it: "+
			"to join that cluster, restart this member with --initial-cluster-state=existing; "+
			"otherwise run the command with the endpoints of that cluster, and restart this member",
			"cluster", cluster.String(), "command", "etcdctl member remove "+id.String())
	}

	if !s.Transport.ConfirmAssignment(ctx, cluster, id) {
		return newObstacle("this member was added to a cluster, and waits for a quorum to confirm that: "+
			"check that the voters are running, and that --initial-cluster lists them",
			"cluster", cluster.String(), "member", id.String())
	}

	s.Logger.Info("restarting with the ID under which this member was added", "member", id.String())
	b.Stop(cmp.Or(s.Local.takeID(id), ErrNewID))
	<-ctx.Done()
	return nil
}
