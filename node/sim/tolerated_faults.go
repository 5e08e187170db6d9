package sim

import (
	"slices"

	"raftsman.dev/node/raft"
)

// This file defines how much damage the cluster must survive. Before the simulator destroys a member's data, log
// entries or store, it checks here that enough intact copies remain on other voters. Without these limits, a run could
// fail merely because the data no longer exists anywhere.
//
// There are three kinds of damage:
//   - A host loses all its data (host.losesData).
//   - A log entry is "lost": its content is unreadable, but its index and term are known. A peer's copy repairs it.
//   - A store is damaged, either by corruption or by an "alteration", which is a silently changed row. A peer's
//     snapshot rebuilds it.
//
// Each of canDestroy, canLoseEntries and canDamageStore asks "what if?". It marks the damage on the host, checks that
// all damage in the cluster can still be repaired, and removes the marking again. For example, A, B and C vote, and
// entry 7 is committed but is only in the logs of A and B. A may lose entry 7, because B can repair it. Until that
// repair, B may lose neither entry 7 nor its data.
//
// host.checked.log is the simulator's record of a host's durable log. That log begins after the index log.start, and
// the earlier entries exist only in the host's store. log.restarting means that the log is about to be replaced,
// because the store has switched to a snapshot.

// voters holds the voting hosts of a membership. A joint membership has two halves, the new and the old voters.
// Otherwise the second half is empty.
type voters [2][]*host

// voters returns the voters of the current leader's membership. certain reports whether that leader has the newest
// term, has committed the membership, and knows of every commit so far. Otherwise other hosts may turn out to be the
// voters, so no damage is allowed.
func (w *World) voters() (v voters, certain bool) {
	l := w.leader()
	if l == nil {
		return v, false
	}
	s := l.replica.Status()
	if slices.ContainsFunc(w.hosts, func(x *host) bool { return x.checked.term > s.Term }) {
		return v, false
	}
	return w.votersOf(s.Membership), s.ConfigCommitted && s.Commit >= w.checker.rules.Committed().Index
}

func (w *World) votersOf(m raft.Membership) (v voters) {
	incoming, outgoing := m.Voters()
	for i, half := range [][]raft.MemberID{incoming, outgoing} {
		for _, id := range half {
			v[i] = append(v[i], w.host(id))
		}
	}
	return v
}

func (w *World) isMembershipCommitted() bool {
	_, certain := w.voters()
	return certain
}

// all returns the voters of both halves.
func (v voters) all() []*host { return slices.Concat(v[0], v[1]) }

// majority reports whether a majority of each half meets a condition.
func (v voters) majority(meets func(*host) bool) bool {
	for _, half := range v {
		n := 0
		for _, x := range half {
			if meets(x) {
				n++
			}
		}
		if len(half) > 0 && n <= len(half)/2 {
			return false
		}
	}
	return true
}

// canDestroy reports whether h's data may be destroyed. Each half of the current membership must keep a majority of
// intact copies, and h must not be the only source for data that other members have lost.
func (w *World) canDestroy(h *host) bool {
	v, certain := w.voters()
	// Usually spare the leader, so that most data losses do not also cause an election.
	if !certain || (h == w.leader() && w.rng.IntN(4) > 0) {
		return false
	}
	was := h.diskFault.dataLost
	h.diskFault.dataLost = true // evaluate the conditions as if the data were already destroyed
	defer func() { h.diskFault.dataLost = was }()
	return v.majority(func(x *host) bool { return !x.losesData() }) && v.canRepairLogs() && v.canRebuildStores()
}

// canLoseEntries reports whether h may lose the content of the given entries without making any repair impossible.
func (w *World) canLoseEntries(h *host, lost []raft.Position) bool {
	v, certain := w.voters()
	if !certain {
		return false
	}
	log := &h.checked.log
	was := log.entries
	// Evaluate the conditions as if the entries were already lost.
	log.entries = slices.Clone(was)
	log.markLost(lost)
	defer func() { log.entries = was }()
	return v.canRepairLogs() && v.canRepairLog(h) && v.canRebuildStores()
}

// canDamageStore reports whether h's store may be damaged. atOnce specifies whether the damage will be detected
// immediately.
//
// While damage stays hidden, the member keeps compacting its log, and may discard entries that the rebuilt store needs.
// Such a store counts as a destroyed copy, so a majority must remain intact. In either case, the store must not be the
// only source for an entry that another member has lost.
func (w *World) canDamageStore(h *host, atOnce bool) bool {
	v, certain := w.voters()
	if !certain {
		return false
	}
	// Evaluate the conditions as if the store were already damaged.
	was, known := h.storeCorrupt, h.corruptionKnown
	h.storeCorrupt, h.corruptionKnown = true, atOnce
	defer func() { h.storeCorrupt, h.corruptionKnown = was, known }()
	return (atOnce || v.majority((*host).isIntact)) && v.canRepairLogs() && v.canRebuildStores()
}

// canRepairLogs reports whether each entry that a voter lost can be repaired.
func (v voters) canRepairLogs() bool {
	return !slices.ContainsFunc(v.all(), func(x *host) bool { return !x.losesData() && !v.canRepairLog(x) })
}

// canRepairLog reports whether each entry that h has lost is either intact on some voter or can be discarded.
func (v voters) canRepairLog(h *host) bool {
	log := &h.checked.log
	for i := log.nextLost(0); i != 0; i = log.nextLost(i) {
		if entry, _ := log.at(i); !v.holdIntact(i, entry) && !v.canDiscard(i, entry) {
			return false
		}
	}
	return true
}

// holdIntact reports whether some voter has an intact copy of the entry, or an intact store that has applied it.
func (v voters) holdIntact(i raft.Index, entry logEntry) bool {
	return slices.ContainsFunc(v.all(), func(x *host) bool {
		if x.losesData() || !x.joined {
			return false
		}

		log := &x.checked.log
		held, ok := log.at(i)
		inLog := ok && held.term == entry.term && !held.lost
		inStore := i <= log.start && !x.isStoreDamaged()
		return inLog || inStore
	})
}

// canDiscard reports whether a quorum lacks the entry. In that case the entry is not committed, and the quorum can
// elect a leader without the members that have it.
func (v voters) canDiscard(i raft.Index, entry logEntry) bool {
	return v.majority(func(x *host) bool {
		return !x.losesData() && !x.checked.log.restarting && !x.checked.log.holds(i, entry.term)
	})
}

// isStoreDamaged reports whether a host's store is damaged, or is being rebuilt from a peer's state.
func (h *host) isStoreDamaged() bool { return h.storeCorrupt || h.rebuilding || h.alteration.pending() }

// isIntact reports whether a host has its data and an intact store.
func (h *host) isIntact() bool { return !h.losesData() && !h.isStoreDamaged() }

// canRebuildStores reports whether each voter with a damaged store can be rebuilt. Hidden damage requires a majority of
// intact stores (see canDamageStore). Detected damage requires only one source for a snapshot.
func (v voters) canRebuildStores() bool {
	for _, x := range v.all() {
		if x.losesData() || !x.isStoreDamaged() {
			continue
		}

		undetected := (x.storeCorrupt && !x.corruptionKnown) || x.alteration.pending()
		if undetected && !v.majority((*host).isIntact) {
			return false
		}
		if !undetected && !v.haveStateFor(x) {
			return false
		}
	}
	return true
}

// haveStateFor reports whether some voter can supply a snapshot for rebuilding h's store. For example, if h's log
// begins after index 100, the snapshot must cover at least the entries up to 100. h replays the rest from its log. A
// log that was never compacted needs no snapshot.
func (v voters) haveStateFor(h *host) bool {
	start := h.checked.log.start
	term := h.w.checker.committedTerm(start)
	if start == 0 {
		return true
	}

	return slices.ContainsFunc(v.all(), func(x *host) bool {
		if !x.isIntact() || !x.joined {
			return false
		}
		log := &x.checked.log
		if log.start >= start {
			return true // x has compacted these entries, so its store has applied them
		}

		// x's store can still get there, if x has all committed entries up to start and has lost none of them.
		firstLost := log.nextLost(0)
		return !log.restarting && log.holds(start, term) && (firstLost == 0 || firstLost > start)
	})
}
