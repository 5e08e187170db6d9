package raft

// etcd's tools add a member before they start it, and expect it to run under the ID that the cluster returned. However,
// Raft requires each ID to stand for one disk, because two data directories with the same ID could vote twice in a
// term. A log entry, the assignment, therefore decides which data directory gets the ID. That directory is the
// assignee. An empty directory first generates its own ID as usual (T below), and is known by that ID until the member
// ID X has been assigned to it:
//
//	step                                     membership                ID of the directory
//	a client adds a member                   learner X, unassigned
//	the new member starts                                              T
//	the leader finds T at X's address        learner X, assignee T     T
//	a quorum confirms the assignment to T                              X
//	X is promoted                            voter X                   X
//
// Invariants:
//   - A member ID is assigned at most once. If the assignee loses its disk, the member must be removed or replaced,
//     because the cluster cannot know whether the lost directory has used the ID.
//   - Members confirm only committed assignments, because a later leader may replace an uncommitted assignment.

// Assignment gives the ID of a member that was added in advance to one data directory.
type Assignment struct {
	ID MemberID
	// Assignee is the ID that the data directory generated for itself. Name and ClientURLs describe the process that
	// runs on that directory.
	Assignee   MemberID
	Name       string
	ClientURLs []string
}

// AssignedTo returns the member ID that was assigned to the given data directory, or 0 if there is none.
func (m Membership) AssignedTo(assignee MemberID) MemberID {
	for _, x := range m.Members {
		if assignee != 0 && x.Assignee == assignee {
			return x.ID
		}
	}
	return 0
}

// recordAssignments applies change.Assignments to m.
func (c *Core) recordAssignments(m *Membership, change Change) Refusal {
	for _, assignment := range change.Assignments {
		i, exists := m.search(assignment.ID)
		_, assigneeIsMember := m.Find(assignment.Assignee)
		switch {
		case assignment.Assignee == 0:
			return RefusedInvalid
		case !exists || !m.Members[i].Unassigned:
			return RefusedUnknownMember
		case assigneeIsMember || m.AssignedTo(assignment.Assignee) != 0:
			return RefusedExists // two peer addresses can lead to one directory
		}

		x := &m.Members[i]
		x.Unassigned = false
		x.Assignee = assignment.Assignee
		x.Name = assignment.Name
		x.ClientURLs = assignment.ClientURLs
	}
	return NotRefused
}

// hasCommittedAssignment reports whether the current membership assigns a member ID to the given data directory, and
// whether that assignment is committed.
func (c *Core) hasCommittedAssignment(assignee MemberID) bool {
	id := c.Membership().AssignedTo(assignee)
	return id != 0 && id == c.log.configUpTo(c.commit).membership.AssignedTo(assignee)
}
