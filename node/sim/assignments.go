package sim

import (
	"fmt"
	"slices"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/raft"
)

// A member that is added before its start has a host without a data directory. Two empty directories compete for its
// ID, as if both answered at its address. The host starts on the directory that takes the ID (see raft.Assignment).

// contender is an empty data directory at the address of an added member.
type contender struct {
	id   raft.MemberID // that it has generated
	disk *vfstest.Mem  // nil once it is lost, or has become the disk of the host
}

// notStarted is the diskFault.kind of a host without a data directory. It keeps other disk faults away from the host.
const notStarted = "added, but not started"

// addUnstarted creates a host without a data directory, and returns it as a new member.
func (w *World) addUnstarted() raft.Member {
	h := w.newHost(fmt.Sprint("m", len(w.hosts)+1))
	h.diskFault.kind = notStarted

	for i := range raft.MemberID(2) {
		h.contend(&contender{id: 100*h.id + i, disk: vfstest.NewMem()})
	}
	return raft.Member{ID: h.id, Unassigned: true}
}

// contend lets a directory take steps at random intervals, until it has the ID or is lost.
func (h *host) contend(c *contender) {
	w := h.w
	w.after(w.between(millisecond, second), func() {
		switch {
		case !w.noFaults && w.rng.IntN(20) == 0:
			w.countFault("assignee loses its disk")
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

// abandonUnlessStarted makes the operator remove the member a little later, unless the other directory has started it.
func (h *host) abandonUnlessStarted() {
	h.w.after(5*second, func() {
		if h.diskFault.kind == notStarted {
			h.markDataLost()
		}
	})
}

// requestAssignment sends a claim to every member that considers itself the leader. Unlike package membership it checks
// nothing first, so that safety rests on the core alone.
func (h *host) requestAssignment(c *contender) {
	w := h.w
	change := raft.Change{Assignments: []raft.Assignment{{ID: h.id, Assignee: c.id, Name: h.name}}}
	for _, l := range w.runningHosts() {
		if l.leads() {
			w.change(l, nil, change, "membership change: claim")
		}
	}
}

// isAssignmentConfirmed polls the members that a directory can reach, like transport.Transport.ConfirmAssignment.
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
		if w.votersOf(answer.Membership).majority(func(v *host) bool { return slices.Contains(agree, v) }) {
			return true
		}
	}
	return false
}

// takeID gives a directory the ID of the host, and starts the host on it after a power loss.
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

	w.countFault("assigned ID taken")
	w.trace(h.id, "directory %d takes the ID", c.id)
	h.disk = disk.Crash(w.rng)
	h.diskFault = diskFault{}
	h.upgraded = w.finalizing
	h.runID++ // the process that has taken the ID was the first run
	h.start()
}
