package raft

// etcd's tools add a member before they start it, and expect it to run under the ID that the cluster has returned. But
// Raft needs each ID to stand for one disk: two directories with one ID could vote twice in a term. So the log decides
// which directory gets the ID. An empty directory generates an ID of its own as usual, here T, and uses it to claim X:
//
//	step                                   membership                ID of the directory
//	a client adds a member                 learner X, unclaimed
//	the new member starts                                            T
//	the leader finds T at X's address      learner X, claimant T     T
//	a quorum confirms the claim to T                                 X
//	X is promoted                          voter X                   X
//
// Invariants:
//   - A member is claimed at most once. If the claimant loses its disk, the member must be removed or replaced, because
//     the cluster cannot know whether the lost directory has used the ID.
//   - A member confirms only a committed claim. Another leader may replace an uncommitted claim by a different one.

// Claim assigns an unclaimed member to a data directory.
type Claim struct {
	ID MemberID
	// Claimant is the ID that the directory has generated for itself, and the other fields describe its member.
	Claimant   MemberID
	Name       string
	ClientURLs []string
}

// ClaimedBy returns the ID of the member that a data directory has claimed, or 0 if there is none.
func (m Membership) ClaimedBy(claimant MemberID) MemberID {
	for _, x := range m.Members {
		if claimant != 0 && x.Claimant == claimant {
			return x.ID
		}
	}
	return 0
}

func (c *Core) recordClaims(m *Membership, change Change) Refusal {
	for _, claim := range change.Claims {
		i, exists := m.search(claim.ID)
		_, claimantIsMember := m.Find(claim.Claimant)
		switch {
		case claim.Claimant == 0:
			return RefusedInvalid
		case !exists || !m.Members[i].Unclaimed:
			return RefusedUnknownMember
		case claimantIsMember || m.ClaimedBy(claim.Claimant) != 0:
			return RefusedExists // two peer addresses can lead to one directory
		}

		x := &m.Members[i]
		x.Unclaimed = false
		x.Claimant = claim.Claimant
		x.Name = claim.Name
		x.ClientURLs = claim.ClientURLs
	}
	return NotRefused
}

// hasCommittedClaim reports whether the membership in force has a claim of a directory, and that claim is committed.
func (c *Core) hasCommittedClaim(claimant MemberID) bool {
	id := c.Membership().ClaimedBy(claimant)
	return id != 0 && id == c.log.configUpTo(c.commit).membership.ClaimedBy(claimant)
}
