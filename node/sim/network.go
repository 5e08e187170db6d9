package sim

import (
	"iter"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/transport"
)

// link is one direction of the connection between two members.
type link struct{ from, to raft.MemberID }

// linkState holds the faults and limits that currently apply to a link.
type linkState struct {
	cut bool
	// Until cloggedUntil, messages are held in waiting. They then all arrive at once.
	cloggedUntil int64
	waiting      []func()
	// wire limits the bandwidth, unless it is nil.
	wire *wire
	// misdirectedTo, if not 0, is the member that now answers at the intended receiver's address.
	misdirectedTo raft.MemberID
	// connection is incremented when the connection breaks. Messages in flight on an earlier connection are lost.
	connection int
}

// wire is a bandwidth limit with a queue. Several links may share a wire, such as all links from one machine.
type wire struct {
	rate      int64 // bytes per second
	busyUntil int64 // the time by which all queued messages will have been sent
}

// network is the simulated network. It delivers each message with its own random delay, so messages may arrive in any
// order.
type network struct {
	w     *World
	links map[link]*linkState
}

func (n *network) link(l link) *linkState {
	if n.links[l] == nil {
		n.links[l] = &linkState{}
	}
	return n.links[l]
}

// all returns every link with its state, in a fixed order.
func (n *network) all() iter.Seq2[link, *linkState] {
	return func(yield func(link, *linkState) bool) {
		for _, a := range n.w.hosts {
			for _, b := range n.w.hosts {
				if l := (link{a.id, b.id}); a != b && !yield(l, n.link(l)) {
					return
				}
			}
		}
	}
}

// connects reports whether messages between two hosts can arrive now, in both directions.
func (n *network) connects(a, b *host) bool { return n.canReach(a.id, b.id) && n.canReach(b.id, a.id) }

// canReach reports whether a message sent now can arrive.
func (n *network) canReach(from, to raft.MemberID) bool {
	x := n.link(link{from, to})
	return !x.cut && n.w.now >= x.cloggedUntil
}

// send schedules the delivery of each message, unless a fault drops it. A message may also be duplicated.
func (n *network) send(from *host, msgs []raft.Message) {
	w := n.w
	for _, m := range msgs {
		l := link{from.id, m.To}
		x := n.link(l)
		if x.cut {
			w.count("message cut off")
			continue
		}
		if !w.noFaults && w.chance(w.plan.Loss) {
			w.count("message lost")
			continue
		}

		p := packet{l: l, from: from.identity(), connection: x.connection, m: m}
		delay, fits := n.delay(x, m)
		if !fits {
			w.count("message dropped by a throttled link")
			from.stepLater(0, func() { from.replica.Unreachable(m.To) })
			continue
		}

		n.schedule(x, delay, p)
		if !w.noFaults && w.chance(w.plan.Duplication) {
			w.count("message duplicated")
			n.schedule(x, delay+w.between(0, 2*second), p)
		}
	}
}

// packet is a message in flight, with the identity of its sender at the time of sending.
type packet struct {
	l          link
	from       transport.Identity
	connection int
	m          raft.Message
}

// schedule delivers a message after its delay, or when the link is no longer clogged.
func (n *network) schedule(x *linkState, delay int64, p packet) {
	if n.w.now < x.cloggedUntil {
		n.w.count("message clogged")
		x.waiting = append(x.waiting, func() { n.deliver(p) })
		return
	}
	n.w.after(delay, func() { n.deliver(p) })
}

// maxBacklog is the longest queueing delay on a throttled link. Beyond it, data messages are dropped as if the queue
// were full.
const maxBacklog = 5 * second

// maxLatency is the longest time that a message takes without a fault, in microseconds.
const maxLatency = 500

// delay returns how long m takes to arrive over the link. fits is false if the link's queue is full.
func (n *network) delay(x *linkState, m raft.Message) (delay int64, fits bool) {
	d := n.w.between(50, maxLatency)
	if x.wire != nil {
		queued := max(x.wire.busyUntil-n.w.now, 0)
		if queued > maxBacklog && m.CarriesData() {
			return 0, false
		}

		// As in the real transport, data messages stay in order. Other messages use bandwidth, but do not queue behind
		// data.
		n.w.count("message throttled")
		sending := messageBytes(m) * second / x.wire.rate
		x.wire.busyUntil = n.w.now + queued + sending
		d = maxLatency + sending
		if m.CarriesData() {
			d += queued
		}
	}

	if !n.w.noFaults && n.w.chance(n.w.plan.Delay) {
		n.w.count("message delayed")
		d += n.w.between(millisecond, 3*second)
	}

	return d, true
}

// messageBytes is the approximate size of a message on the wire, in bytes.
func messageBytes(m raft.Message) int64 {
	n := int64(64)
	switch b := m.Body.(type) {
	case raft.Append:
		for i := range b.Entries {
			n += int64(b.Entries[i].Size())
		}
	case raft.Forward:
		for i := range b.Proposals {
			n += int64(len(b.Proposals[i].Payload)) + 16
		}
	}
	return n
}

// deliver passes a message to the host that currently answers at the receiver's address.
func (n *network) deliver(p packet) {
	x, at := n.link(p.l), p.l.to
	if x.connection != p.connection {
		n.w.count("message lost with its connection")
		return
	}
	if x.misdirectedTo != 0 {
		at = x.misdirectedTo
	}

	h := n.w.host(at)
	if !h.up() || x.cut {
		return
	}
	if h.deferIfPaused(func() { n.deliver(p) }) {
		return
	}

	if !n.handshake(h, p.from, p.l.to) {
		if at != p.l.to {
			n.w.count("rejected at a stale address")
		}
		return
	}

	newIncarnation := p.from.Incarnation > h.peers[p.m.From].incarnation
	h.recordPeer(p.from, p.m)
	p.m.To = h.id // only the handshake checks the intended receiver
	h.receive(p.m, newIncarnation)
}

// handshake reports whether h accepts a connection that is meant for the member intended. A member that has not joined
// a cluster yet joins the sender's cluster.
func (n *network) handshake(h *host, from transport.Identity, intended raft.MemberID) bool {
	ok, adopt := transport.Admits(h.identity(), from, intended)
	if ok && adopt {
		if err := h.join(from.Cluster); err != nil {
			h.stoppedBy(err)
			return false
		}
	}
	return ok
}

// clog blocks a link for a while.
func (n *network) clog(l link) {
	x := n.link(l)
	x.cloggedUntil = n.w.now + n.w.between(100*millisecond, 10*second)
	n.w.after(x.cloggedUntil-n.w.now, func() { n.unclog(x) })
}

// unclog delivers the held messages, unless the link has been clogged again in the meantime.
func (n *network) unclog(x *linkState) {
	if n.w.now < x.cloggedUntil {
		return
	}
	waiting := x.waiting
	x.waiting = nil
	for _, deliver := range waiting {
		deliver()
	}
}

// throttle limits the bandwidth of a link for a while.
func (n *network) throttle(l link) {
	x := n.link(l)
	x.wire = &wire{rate: n.w.between(1<<10, 64<<10)}
	n.w.after(n.w.between(second, 20*second), func() { x.wire = nil })
}

// limitMachines limits each host's total outgoing bandwidth to rate bytes per second.
func (n *network) limitMachines(rate int64) {
	wires := map[raft.MemberID]*wire{}
	for l, x := range n.all() {
		if wires[l.from] == nil {
			wires[l.from] = &wire{rate: rate}
		}
		x.wire = wires[l.from]
	}
}

// misdirect temporarily routes a link to a third member, as happens when a Pod's IP address is reused.
func (n *network) misdirect(l link) {
	if third := pick(n.w, n.w.hosts).id; third != l.to && third != l.from {
		x := n.link(l)
		x.misdirectedTo = third
		n.w.after(n.w.between(500*millisecond, 10*second), func() { x.misdirectedTo = 0 })
	}
}

// disconnect breaks the link's connection, which loses all messages in flight. The sender is notified of the failure,
// and again when it has reconnected.
func (n *network) disconnect(l link) {
	from := n.w.host(l.from)
	if !from.up() {
		return
	}

	n.link(l).connection++
	n.w.count("connection broken")
	from.stepLater(0, func() { from.replica.Unreachable(l.to) })

	from.stepLater(n.w.between(millisecond, second), func() {
		if to := n.w.host(l.to); to.up() && n.canReach(l.from, l.to) {
			from.replica.Connected(l.to, to.incarnation)
		}
	})
}

// reportStopped notifies the other members that a process has exited. As in the real transport, the notification
// arrives after the messages that were in flight, unless a fault has delayed those. The notification may be lost, or
// may arrive long after the process has restarted.
func (n *network) reportStopped(ended *host) {
	w := n.w
	for _, h := range w.runningHosts() {
		lost := !w.noFaults && w.chance(w.plan.Loss)
		if lost || !n.connects(ended, h) {
			continue
		}

		delay := w.between(maxLatency, 3*millisecond)
		name := "stopped process reported"
		if !w.noFaults && w.chance(10*w.plan.Delay) {
			delay += w.between(millisecond, 3*second)
			name = "late report of a stopped process"
		}

		w.count(name)
		h.stepLater(delay, func() { h.replica.PeerStopped(ended.id) })
	}
}

// reportLeaderStopped tells the member that its leader's process has exited, even if it has not.
func (h *host) reportLeaderStopped() {
	if leader := h.replica.BasicStatus().Leader; leader != 0 && leader != h.id {
		h.w.count("false report of a stopped process")
		h.stepLater(0, func() { h.replica.PeerStopped(leader) })
	}
}

// heal removes all faults and bandwidth limits from all links.
func (n *network) heal() {
	for _, x := range n.all() {
		*x = linkState{waiting: x.waiting, connection: x.connection}
		n.unclog(x)
	}
}

// healPartitions ends all partitions, and no other fault.
func (n *network) healPartitions() {
	healed := false
	for _, x := range n.all() {
		healed = healed || x.cut
		x.cut = false
	}
	if healed {
		n.w.trace(0, "network heals")
	}
}

// waitingMessages returns the number of messages that wait in clogged links.
func (n *network) waitingMessages() int {
	count := 0
	for _, x := range n.all() {
		count += len(x.waiting)
	}
	return count
}
