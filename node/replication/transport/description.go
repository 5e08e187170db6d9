package transport

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"
)

// maxCallers bounds the addresses that Callers and Inquirers return.
const maxCallers = 16

// RequestDescription returns the identity of the member that answers at an address, and the result of its
// Config.Describe. Errors: from the connection, or one that matches ErrHandshake or ErrFrame.
func (t *Transport) RequestDescription(ctx context.Context, address string) (Identity, []byte, error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()

	c, answer, err := t.open(ctx, kindDescription, address, 0)
	if err != nil {
		return Identity{}, nil, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()

	description, err := readToEnd(c)
	if err != nil {
		return Identity{}, nil, fmt.Errorf("read the description: %w", err)
	}
	return answer.Identity, description, nil
}

// describe serves a connection of kindDescription.
func (t *Transport) describe(c net.Conn) error {
	if t.cfg.Describe == nil {
		return nil
	}

	deadline := time.Now().Add(helloTimeout)
	ctx, cancel := context.WithDeadline(t.ctx, deadline)
	defer cancel()

	description, err := t.cfg.Describe(ctx)
	if err != nil {
		return err
	}

	if err := c.SetDeadline(deadline); err != nil {
		return err
	}
	_, err = c.Write(appendSum(description))
	return err
}

// redial ends the backoff of the peers at an address, because an empty member has started there. That member opens no
// connection for messages, which would have the same effect.
func (t *Transport) redial(address string) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for _, p := range t.mu.peers {
		if slices.Contains(p.hints, address) {
			p.endBackoff()
		}
	}
}

// Callers returns the addresses of members of a cluster that have tried to send messages to another member at this
// member's address, while this member did not belong to their cluster. That other member may be its predecessor on a
// lost disk. The callers have named these addresses themselves.
func (t *Transport) Callers() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.mu.callers)
}

// recordCaller records a refused dialer for Callers.
func (t *Transport) recordCaller(in hello) {
	if in.Cluster == t.cfg.Self().Cluster || in.kind != kindMessages || in.Cluster == 0 || in.Address == "" {
		return
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.mu.callers) < maxCallers && !slices.Contains(t.mu.callers, in.Address) {
		t.mu.callers = append(t.mu.callers, in.Address)
	}
}

// Inquirers returns the addresses of the last members without a cluster that have requested this member's description
// before it had a cluster. They have named these addresses themselves.
func (t *Transport) Inquirers() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.mu.inquirers)
}

func (t *Transport) recordInquirer(in hello) {
	self := t.cfg.Self()
	if in.Cluster != 0 || self.Cluster != 0 || in.Member == self.Member || in.Address == "" {
		return
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	if !slices.Contains(t.mu.inquirers, in.Address) {
		all := append(t.mu.inquirers, in.Address)
		t.mu.inquirers = all[max(0, len(all)-maxCallers):]
	}
}
