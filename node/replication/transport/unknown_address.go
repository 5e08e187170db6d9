package transport

import (
	"context"
	"fmt"
	"net"
	"slices"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/wait"
)

// This file handles the two cases in which a peer can only be reached at an address that it has supplied itself. A new
// member must answer the others before it has received the membership. And a replaced Pod has a new IP address, while
// a DNS cache returns the old one for as long as 30 s. Messages flow on such a connection at once, but the peer is
// trusted only when it also answers at a known address.

// openUnknown is like open, but marks the answer as not trusted. The answer is neither recorded nor acted on.
func (t *Transport) openUnknown(
	ctx context.Context,
	kind uint8,
	address string,
	intended raft.MemberID,
) (net.Conn, hello, error) {
	c, answer, err := t.open(ctx, kind, address, intended)
	answer.unknownAddress = address
	return c, answer, err
}

// recordMove records the source of a connection from a member that answers at none of its known addresses.
//
// This needs Config.DynamicAddresses. Among machines with fixed addresses, such a dialer is more likely the clone of a
// stopped machine, which must not vote in place of the original.
func (t *Transport) recordMove(dialer Identity, source net.Addr) {
	host, _, hostErr := net.SplitHostPort(source.String())
	_, port, portErr := net.SplitHostPort(dialer.Address)
	if !t.cfg.DynamicAddresses || hostErr != nil || portErr != nil {
		return
	}
	t.setMovedTo(dialer.Member, net.JoinHostPort(host, port))
}

// setMovedTo sets the address that followMove dials, or clears it if address is empty.
func (t *Transport) setMovedTo(id raft.MemberID, address string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.mu.peers[id]; p != nil {
		p.movedTo = address
	}
}

// followMove connects to member id at the address from recordMove, if there is one. That address comes before the known
// ones, because a dial to a Pod's old address often lasts until its timeout. It is forgotten after one failure, since
// the source of a connection may be a proxy.
func (t *Transport) followMove(ctx context.Context, kind uint8, id raft.MemberID) (net.Conn, hello, bool) {
	address := ""
	t.mu.Lock()
	if p := t.mu.peers[id]; p != nil {
		address = p.movedTo
	}
	t.mu.Unlock()
	if address == "" {
		return nil, hello{}, false
	}

	c, answer, err := t.openUnknown(ctx, kind, address, id)
	if err != nil && ctx.Err() == nil {
		t.setMovedTo(id, "")
	}
	return c, answer, err == nil
}

// verifyAddress waits until the peer, which has given answer at an unknown address, also answers at a known one. It
// then records the peer's identity. If a different incarnation answers there, the error ends the connection.
func (p *peer) verifyAddress(ctx context.Context, answer hello) error {
	for range wait.Backoff(ctx, minBackoff, maxBackoff) {
		address, incarnation := p.t.findAt(ctx, p.id, p.knownAddresses(ctx, answer.unknownAddress))
		if incarnation != 0 {
			p.t.setMovedTo(p.id, "")
			if incarnation != answer.Incarnation {
				return fmt.Errorf("the process at %s is not the member that answers at %s",
					answer.unknownAddress, address)
			}

			p.t.setLastAddress(p.id, address, true)
			p.t.handshaker.records.update(answer.Identity, ReportedState{})
			p.incarnation.Store(uint64(incarnation))
			return nil
		}
	}
	return ctx.Err()
}

// knownAddresses returns the dialed address if discovery lists it now, and otherwise the peer's addresses in the
// membership.
func (p *peer) knownAddresses(ctx context.Context, dialed string) []string {
	if discover := p.t.cfg.Discover; discover != nil {
		discovered, _ := discover(ctx) // after a failure, the membership's addresses may still work
		if slices.Contains(discovered, dialed) {
			return []string{dialed}
		}
	}

	_, hints, _ := p.t.addresses(p.id)
	return hints
}
