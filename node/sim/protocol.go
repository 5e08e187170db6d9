package sim

// protocol is the version of the peer protocol that a process speaks: the newest, or the previous one. sent and
// received report that a host with the previous version has sent a message to one with the newest, and received one from
// it.
type protocol struct{ previous, sent, received bool }

// drawProtocol makes a restarted host speak the previous version until its next restart, as during a rolling upgrade.
// That version does not carry the run ID of a process, nor reports about past boots.
func (h *host) drawProtocol() {
	w := h.w
	if w.noFaults || h.runID == 1 || !w.chance(w.plan.PreviousProtocol) {
		return
	}
	h.protocol.previous = true
	w.trace(h.id, "speaks protocol version 1")
}

// recordVersions records a message between hosts of different versions. The older host is counted once messages have passed in
// both directions.
func (n *network) recordVersions(to *host, p packet) {
	from := n.w.host(p.l.from)
	toOld, fromOld := to.protocol.previous, p.from.RunID == 0
	older := to
	if fromOld {
		older = from
	}
	if toOld == fromOld || !older.protocol.previous { // it may have restarted since it sent this
		return
	}
	before := older.protocol
	older.protocol.sent = before.sent || fromOld
	older.protocol.received = before.received || toOld
	if now := older.protocol; now != before && now.sent && now.received {
		n.w.countFault("restarted with protocol version 1")
	}
}
