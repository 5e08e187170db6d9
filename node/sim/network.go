package sim

import (
	"iter"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/transport"
)

// link is one direction between two members.
type link struct{ from, to raft.MemberID }

// linkState is the state of a link.
type linkState struct {
	cut bool
	// cloggedUntil: until then messages wait, and then they all arrive at once.
	cloggedUntil int64
	waiting      []func()
	// wire limits the bandwidth; nil is no limit.
	wire *wire
	// misdirectedTo is the member that answers at the address that the sender has for the receiver, 0 for the receiver.
	misdirectedTo raft.MemberID
	// connection counts the connections: messages in flight on an earlier connection are lost.
	connection int
}

// wire is a bandwidth with a queue. Several links may share one, as the links from one machine do.
type wire struct {
	rate      int64 // bytes per second
	busyUntil int64 // the time at which the queued messages are sent
}

// network delivers messages, each with its own random delay, so that they may arrive in any order.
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

func (n *network) send(from *host, msgs []raft.Message) {
	w := n.w
	for _, m := range msgs {
		l := link{from.id, m.To}
		x := n.link(l)
		if x.cut {
			w.countFault("message cut off")
			continue
		}
		if !w.noFaults && w.chance(w.plan.Loss) {
			w.countFault("message lost")
			continue
		}

		p := packet{l: l, from: from.identity(), connection: x.connection, m: m}
		delay, fits := n.delay(x, m)
		if !fits {
			w.countFault("message dropped by a throttled link")
			from.stepLater(0, func() { from.replica.Unreachable(m.To) })
			continue
		}

		n.schedule(x, delay, p)
		if !w.noFaults && w.chance(w.plan.Duplication) {
			w.countFault("message duplicated")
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
		n.w.countFault("message clogged")
		x.waiting = append(x.waiting, func() { n.deliver(p) })
		return
	}
	n.w.after(delay, func() { n.deliver(p) })
}

// maxBacklog is the highest delay of a throttled link's queue. Further messages are dropped, as by a full queue.
const maxBacklog = 5 * second

// maxLatency is the longest time that a message takes without a fault, in microseconds.
const maxLatency = 500

func (n *network) delay(x *linkState, m raft.Message) (delay int64, fits bool) {
	d := n.w.between(50, maxLatency)
	if x.wire != nil {
		queued := max(x.wire.busyUntil-n.w.now, 0)
		if queued > maxBacklog && m.CarriesData() {
			return 0, false
		}

		// As in the transport, data stays in order, and other messages take bandwidth but do not wait behind it.
		n.w.countFault("message throttled")
		sending := messageBytes(m) * second / x.wire.rate
		x.wire.busyUntil = n.w.now + queued + sending
		d = maxLatency + sending
		if m.CarriesData() {
			d += queued
		}
	}

	if !n.w.noFaults && n.w.chance(n.w.plan.Delay) {
		n.w.countFault("message delayed")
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

// deliver delivers a message to the host that answers at the address that the sender has.
func (n *network) deliver(p packet) {
	x, at := n.link(p.l), p.l.to
	if x.connection != p.connection {
		n.w.countFault("message lost with its connection")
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
			n.w.countFault("rejected at a stale address")
		}
		return
	}

	newIncarnation := p.from.Incarnation > h.peers[p.m.From].incarnation
	h.recordPeer(p.from, p.m)
	p.m.To = h.id // only the handshake checks the intended receiver
	h.receive(p.m, newIncarnation)
}

// handshake performs the handshake between two members. An unjoined member joins the cluster of the dialler.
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

// limitMachines gives each host one bandwidth for all that it sends, in bytes per second.
func (n *network) limitMachines(rate int64) {
	wires := map[raft.MemberID]*wire{}
	for l, x := range n.all() {
		if wires[l.from] == nil {
			wires[l.from] = &wire{rate: rate}
		}
		x.wire = wires[l.from]
	}
}

// misdirect makes the address that one member has for another lead to a third member for a while, as when a Pod's IP is
// reused.
func (n *network) misdirect(l link) {
	if third := pick(n.w, n.w.hosts).id; third != l.to && third != l.from {
		x := n.link(l)
		x.misdirectedTo = third
		n.w.after(n.w.between(500*millisecond, 10*second), func() { x.misdirectedTo = 0 })
	}
}

// disconnect breaks the connection of a link. Messages in flight are lost. The sender is notified, and again when it
// has reconnected.
func (n *network) disconnect(l link) {
	from := n.w.host(l.from)
	if !from.up() {
		return
	}

	n.link(l).connection++
	n.w.countFault("connection broken")
	from.stepLater(0, func() { from.replica.Unreachable(l.to) })

	from.stepLater(n.w.between(millisecond, second), func() {
		if to := n.w.host(l.to); to.up() && n.canReach(l.from, l.to) {
			from.replica.Connected(l.to, to.incarnation)
		}
	})
}

// reportStopped makes the other members detect that a process has ended. As in the transport, the report follows the
// messages that were in flight, unless a fault has delayed them. It may be lost, or arrive long after a restart.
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

		w.countFault(name)
		h.stepLater(delay, func() { h.replica.PeerStopped(ended.id) })
	}
}

// reportLeaderStopped reports to a member that the process of its leader has ended, whether it has or not.
func (h *host) reportLeaderStopped() {
	if leader := h.replica.BasicStatus().Leader; leader != 0 && leader != h.id {
		h.w.countFault("false report of a stopped process")
		h.stepLater(0, func() { h.replica.PeerStopped(leader) })
	}
}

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
