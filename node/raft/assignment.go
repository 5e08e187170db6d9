package raft

// etcd's tools add a member before they start it, and expect it to run under the ID that the cluster has returned. But
// Raft needs each ID to stand for one disk: two directories with one ID could vote twice in a term. So the log decides
// which directory gets the ID. An empty directory generates an ID of its own as usual, here T, and uses it to claim X:
//
//	step                                   membership                ID of the directory
//	a client adds a member                 learner X, unassigned
//	the new member starts                                            T
//	the leader finds T at X's address      learner X, assignee T     T
//	a quorum confirms the claim to T                                 X
//	X is promoted                          voter X                   X
//
// Invariants:
//   - A member is assigned at most once. If the assignee loses its disk, the member must be removed or replaced, because
//     the cluster cannot know whether the lost directory has used the ID.
//   - A member confirms only a committed claim. Another leader may replace an uncommitted claim by a different one.

// Assignment assigns an unassigned member to a data directory.
type Assignment struct {
	ID MemberID
	// Assignee is the ID that the directory has generated for itself, and the other fields describe its member.
	Assignee   MemberID
	Name       string
	ClientURLs []string
}

// AssignedTo returns the ID of the member that a data directory has assigned, or 0 if there is none.
func (m Membership) AssignedTo(assignee MemberID) MemberID {
	for _, x := range m.Members {
		if assignee != 0 && x.Assignee == assignee {
			return x.ID
		}
	}
	return 0
}

func (c *Core) recordAssignments(m *Membership, change Change) Refusal {
	for _, claim := range change.Assignments {
		i, exists := m.search(claim.ID)
		_, assigneeIsMember := m.Find(claim.Assignee)
		switch {
		case claim.Assignee == 0:
			return RefusedInvalid
		case !exists || !m.Members[i].Unassigned:
			return RefusedUnknownMember
		case assigneeIsMember || m.AssignedTo(claim.Assignee) != 0:
			return RefusedExists // two peer addresses can lead to one directory
		}

		x := &m.Members[i]
		x.Unassigned = false
		x.Assignee = claim.Assignee
		x.Name = claim.Name
		x.ClientURLs = claim.ClientURLs
	}
	return NotRefused
}

// hasCommittedAssignment reports whether the membership in force has a claim of a directory, and that claim is committed.
func (c *Core) hasCommittedAssignment(assignee MemberID) bool {
	id := c.Membership().AssignedTo(assignee)
	return id != 0 && id == c.log.configUpTo(c.commit).membership.AssignedTo(assignee)
}
