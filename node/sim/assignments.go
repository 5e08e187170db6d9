package sim

import (
	"fmt"
	"slices"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/raft"
)

// This file simulates a member that is added before it starts, as etcd's tools do. Its host has no data directory at
// first. Two empty directories compete for the member's ID, as if both answered at its address. The cluster must assign
// the ID to at most one of them (see raft.Assignment), and the host then starts on that directory.
//
// World.count only records, for the test's coverage report, that a situation has occurred.

// contender is an empty data directory that competes for the ID of an added member.
type contender struct {
	id   raft.MemberID // the ID that the directory generated for itself
	disk *vfstest.Mem  // nil once the directory has become the host's disk
}

// notStarted is the diskFault.kind of a host without a data directory. Setting it prevents other disk faults on that
// host.
const notStarted = "added, but not started"

// addUnstarted creates a host without a data directory, and returns it as a new member.
func (w *World) addUnstarted() raft.Member {
	h := w.newHost(fmt.Sprint("m", len(w.hosts)+1))
	h.diskFault.kind = notStarted

	for i := range raft.MemberID(2) {
		// The directories get made-up IDs that differ from all member IDs.
		h.contend(&contender{id: 100*h.id + i, disk: vfstest.NewMem()})
	}
	return raft.Member{ID: h.id, Unassigned: true}
}

// contend makes the directory request the ID at random intervals, until it gets the ID or its disk is lost.
func (h *host) contend(c *contender) {
	w := h.w
	w.after(w.between(millisecond, second), func() {
		switch {
		case !w.noFaults && w.rng.IntN(20) == 0:
			w.count("assignee loses its disk")
			h.abandonUnlessStarted()
			return
		case h.isAssignmentConfirmed(c):
			h.takeID(c)
		default:
			h.requestAssignment(c)
		}

		if c.disk != nil {
			h.contend(c)
		}
	})
}

// abandonUnlessStarted makes the simulated operator remove the member a little later, unless the other directory has
// taken the ID by then. The ID may have been assigned to the lost directory, and cannot be assigned again.
func (h *host) abandonUnlessStarted() {
	h.w.after(5*second, func() {
		if h.diskFault.kind == notStarted {
			h.markDataLost()
		}
	})
}

// requestAssignment proposes an assignment to every member that considers itself the leader. Unlike package membership,
// it performs no checks first, so that safety depends on the core alone.
func (h *host) requestAssignment(c *contender) {
	w := h.w
	change := raft.Change{Assignments: []raft.Assignment{{ID: h.id, Assignee: c.id, Name: h.name}}}
	for _, l := range w.runningHosts() {
		if l.leads() {
			w.change(l, nil, change, "membership change: assignment")
		}
	}
}

// isAssignmentConfirmed reports whether a quorum of reachable members confirms the directory's assignment, like
// transport.Transport.ConfirmAssignment.
func (h *host) isAssignmentConfirmed(c *contender) bool {
	w := h.w
	var agree []*host
	for _, x := range w.runningHosts() {
		answer := x.replica.Answer(c.id, raft.Question{Report: raft.ReportAssigned})
		if answer.Verdict != raft.VerdictYes || !w.net.connects(h, x) {
			continue
		}
		w.checker.rules.ConfirmedAssignment(x.id, answer.Membership.AssignedTo(c.id), c.id)

		agree = append(agree, x)
		// The confirming members may have different memberships. Check for a majority in the one that x has sent.
		if w.votersOf(answer.Membership).majority(func(v *host) bool { return slices.Contains(agree, v) }) {
			return true
		}
	}
	return false
}

// takeID writes the host's ID to the directory, simulates a power loss, and then starts the host on that directory.
func (h *host) takeID(c *contender) {
	w := h.w
	disk := c.disk
	c.disk = nil
	if h.diskFault.kind != notStarted {
		w.fail("a second data directory, %d, takes the ID of member %d", c.id, h.id)
		return
	}
	if h.diskFault.dataLost {
		return // the operator has given up on this member
	}

	dir, err := datadir.Open(disk, "data", h.name, 0, func() uint64 { return uint64(c.id) })
	if err != nil {
		w.fail("open the empty directory %d: %w", c.id, err)
		return
	}
	h.failOnError("take the assigned ID", dir.TakeID(h.id))
	h.failOnError("release the lock of the data directory", dir.Close())

	w.count("assigned ID taken")
	w.trace(h.id, "directory %d takes the ID", c.id)
	h.disk = disk.Crash(w.rng)
	h.diskFault = diskFault{}
	// Once an upgrade is being finalized, a new member must start with the new release.
	h.upgraded = w.finalizing
	h.runID++ // the process that took the ID counts as the first run
	h.start()
}
