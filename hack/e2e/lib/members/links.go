package members

import (
	"encoding/binary"
	"math/rand/v2"
	"sync"
	"time"
)

// MaxHosts is the largest number of members in a Network.
const MaxHosts = 5

// Link is what happens to the packets from one member to another. The zero value is a healthy link.
type Link struct {
	Delay time.Duration
	// Loss is the share of packets that are dropped; 1 cuts the link.
	Loss float64
	// MTU, unless it is 0, is the size in bytes above which packets are dropped. The sender gets no ICMP message.
	MTU int
	// DenyEgress drops the packets of connections that the sender has opened, as an egress policy does.
	DenyEgress bool
	// SilentBefore drops the packets of connections that were opened before this time, as a firewall does that has lost
	// its state. SilentAfter spares those that were opened before that time.
	SilentBefore time.Time
	SilentAfter  time.Time
}

// Faults is the state of all links between the members. The zero value is a healthy network.
type Faults struct {
	Links [MaxHosts][MaxHosts]Link // by sender and receiver
	// BitsPerSecond limits what each member sends to all others together, and what it receives; 0 is no limit.
	BitsPerSecond [MaxHosts]int
}

// The queue before a limited link holds the packets of queueTime, and at least queueBytes. It drops further ones.
const (
	queueTime  = 100 * time.Millisecond
	queueBytes = 16 << 10
)

// links decides whether and when each packet arrives.
type links struct {
	mu       sync.Mutex
	faults   Faults
	affected int                // packets that were dropped or delayed
	opened   map[flow]time.Time // when each connection was opened, by the flow of its SYN
	// sending and receiving are the times at which the queues of each member will be empty.
	sending   [MaxHosts]time.Time
	receiving [MaxHosts]time.Time
}

// flow is one direction of a TCP connection between two members.
type flow struct {
	from, to         int
	fromPort, toPort uint16
}

func (f flow) reverse() flow {
	return flow{from: f.to, to: f.from, fromPort: f.toPort, toPort: f.fromPort}
}

// segment describes a TCP packet.
type segment struct {
	flow
	bytes int
	opens bool // SYN without ACK
}

// parseSegment reads the headers of a packet that a member has sent. It accepts only TCP over IPv4 to a member. The
// last byte of the address of member i is i+1.
func parseSegment(from int, packet []byte) (s segment, ok bool) {
	const (
		ipv4WithoutOptions = 0x45
		protocolTCP        = 6
		headerBytes        = 20 // of IP, and of TCP
		syn, ack           = 0x02, 0x10
	)
	if len(packet) < 2*headerBytes || packet[0] != ipv4WithoutOptions || packet[9] != protocolTCP {
		return s, false
	}

	tcp := packet[headerBytes:]
	s.from = from
	s.to = int(packet[headerBytes-1]) - 1
	s.fromPort = binary.BigEndian.Uint16(tcp)
	s.toPort = binary.BigEndian.Uint16(tcp[2:])
	s.bytes = len(packet)
	s.opens = tcp[13]&(syn|ack) == syn
	return s, s.to >= 0 && s.to < MaxHosts
}

// SetFaults replaces the state of all links. Packets that are on their way still arrive.
func (l *links) SetFaults(f Faults) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.faults = f
}

// Affected returns the number of packets that faults have dropped or delayed.
func (l *links) Affected() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.affected
}

// route returns the time at which a segment arrives, or false if it is dropped.
func (l *links) route(s segment, now time.Time) (arrival time.Time, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if s.opens {
		l.opened[s.flow] = now
	}
	arrival, ok = l.routeLocked(s, now)
	if !ok || arrival.After(now) {
		l.affected++
	}
	return arrival, ok
}

func (l *links) routeLocked(s segment, now time.Time) (time.Time, bool) {
	opened, bySender := l.opened[s.flow]
	if !bySender {
		opened = l.opened[s.reverse()]
	}

	link := l.faults.Links[s.from][s.to]
	tooLarge := link.MTU > 0 && s.bytes > link.MTU
	denied := link.DenyEgress && bySender
	silent := opened.Before(link.SilentBefore) && opened.After(link.SilentAfter)
	if tooLarge || denied || silent || rand.Float64() < link.Loss {
		return now, false
	}

	toSend, ok := enqueue(&l.sending[s.from], l.faults.BitsPerSecond[s.from], s.bytes, now)
	if !ok {
		return now, false
	}
	toReceive, ok := enqueue(&l.receiving[s.to], l.faults.BitsPerSecond[s.to], s.bytes, now)
	return now.Add(max(toSend, toReceive) + link.Delay), ok
}

// enqueue adds a packet to a queue. It returns the time until the packet has left, or false if the queue is full.
func enqueue(emptyAt *time.Time, bitsPerSecond, bytes int, now time.Time) (time.Duration, bool) {
	if bitsPerSecond == 0 {
		return 0, true
	}

	perByte := 8 * time.Second / time.Duration(bitsPerSecond)
	wait := max(emptyAt.Sub(now), 0) + time.Duration(bytes)*perByte
	if wait > max(queueTime, queueBytes*perByte) {
		return 0, false
	}

	*emptyAt = now.Add(wait)
	return wait, true
}
