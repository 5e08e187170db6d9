package membership

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/runner"
)

// A member can be added to the cluster before its process starts, as with `etcdctl member add`. Its ID is then
// "unassigned". When an empty data directory starts at that member's address, the leader commits an assignment, which
// gives the ID to that directory, and the directory adopts the ID. This file implements both sides. assignment.go in
// package raft describes the steps and why they are safe.

// ErrNewID stops a member that has adopted the ID under which it was added. The member must restart, because all its
// components were created with its previous ID.
var ErrNewID = errors.New("the member has taken the ID under which it was added, and must start again")

// recordAssignments assigns an unassigned member ID to the empty data directory that answers at that member's address.
// It runs periodically on the leader. It uses only what the transport has learned from its own dials, so an
// unresponsive address causes no delay.
func (s *Service) recordAssignments(ctx context.Context, now *runner.Status) {
	for _, p := range s.Transport.Peers() {
		x, _ := now.Membership.Find(p.ID)
		// The occupant is the process that answered when the transport last dialed this member. It qualifies only if it
		// was dialed at the member's current address, and belongs to no cluster.
		found := p.Occupant
		if !x.Unassigned || found.DialedAt != x.PeerAddress || found.Cluster != 0 {
			continue
		}

		assignment := raft.Assignment{
			ID:         x.ID,
			Assignee:   found.Member,
			Name:       found.Name,
			ClientURLs: transportURLs(found.ClientURLs),
		}

		// If the Raft core rejects the change, the next call retries it.
		change := raft.Change{ExpectedConfig: now.Config, Assignments: []raft.Assignment{assignment}}
		if _, err := s.Change(ctx, change); err == nil {
			s.Logger.Info("an added member has started", "peer", found.Name, "member", x.ID.String())
			return
		}
	}
}

// isExpected reports whether m has an unassigned member at this member's address.
func (b *Bootstrapper) isExpected(m raft.Membership, seen survey) bool {
	self := b.service.Self
	return slices.ContainsFunc(m.Members, func(x raft.Member) bool {
		// The address may also be another name for this member's address, in which case this member has answered there.
		leadsHere := x.PeerAddress == self.PeerAddress || seen.answers[x.PeerAddress].Member == self.ID
		return x.Unassigned && leadsHere
	})
}

// takeAssignedID makes this empty member adopt the ID that, according to a peer, was assigned to it, and then stops the
// member so that it restarts. This cannot be undone, so a quorum must confirm the assignment first.
func (b *Bootstrapper) takeAssignedID(
	ctx context.Context,
	cluster raft.ClusterID,
	id raft.MemberID,
	seen survey,
) *obstacle {
	s := b.service

	// A cluster may have added this address by mistake, or long ago. If this member is configured for a new cluster,
	// that other cluster must not come to depend on its vote. A member with etcd's files has found the cluster through
	// etcd's member list, which replaces --initial-cluster.
	belongsToCluster := func(listed InitialMember) bool { return seen.answers[listed.Address].Cluster == cluster }
	if !b.joinOnly() && b.Etcd == nil && !slices.ContainsFunc(b.InitialCluster, belongsToCluster) {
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
	// Stop with the error from writing the new ID, or with ErrNewID if that succeeded. Stopping cancels ctx.
	b.Stop(cmp.Or(s.Local.takeID(id), ErrNewID))
	<-ctx.Done()
	return nil
}
