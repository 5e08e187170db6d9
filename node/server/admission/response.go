package admission

// OutgoingResponse is a response to a client for which memory is reserved.
type OutgoingResponse struct {
	Account *Account
	Bytes   int64 // reserved
	// Relay translates the response for the client; nil if the client receives it unchanged.
	Relay *Relay
	// IsLast says that no response follows on its stream. It is set before Send or by MarkLast.
	IsLast bool

	period uint64 // in which it last made progress
	pieces int    // not written yet
}

// unsentBytes counts the bytes of an account's responses that are being sent: those that have made progress in this
// period, and the others.
type unsentBytes struct{ progressing, stalled int64 }

// Send begins to send the response, which will be written in the given number of pieces.
func (x *OutgoingResponse) Send(pieces int) {
	x.Account.mu.Lock()
	defer x.Account.mu.Unlock()
	x.period, x.pieces = x.Account.mu.period, pieces
	*x.counterLocked() += x.Bytes
}

// counterLocked returns the counter that includes the response's bytes.
func (x *OutgoingResponse) counterLocked() *int64 {
	u := &x.Account.mu.responses
	if x.IsLast {
		u = &x.Account.mu.lastResponses
	}
	if x.period == x.Account.mu.period {
		return &u.progressing
	}
	return &u.stalled
}

// Written records that a piece was written or discarded. The last piece ends the charge, or passes it to the Relay.
func (x *OutgoingResponse) Written() {
	a := x.Account
	a.mu.Lock()
	defer a.mu.Unlock()

	*x.counterLocked() -= x.Bytes
	x.pieces--
	if x.pieces > 0 {
		x.period = a.mu.period
		*x.counterLocked() += x.Bytes
		return
	}
	if x.Relay != nil {
		x.Relay.chargeResponseLocked(x.Bytes)
		return
	}

	a.releaseLocked(x.Bytes)
}

// MarkLast records that the response's stream has ended, so that the response was the last one on it.
func (x *OutgoingResponse) MarkLast() {
	a := x.Account
	a.mu.Lock()
	defer a.mu.Unlock()
	if x.pieces > 0 {
		*x.counterLocked() -= x.Bytes
		x.IsLast = true
		*x.counterLocked() += x.Bytes
	}
}

// nextPeriod begins a period. It returns the bytes of the responses that have made no progress in the period that ends.
func (a *Account) nextPeriod() (responses, lastResponses int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	responses, lastResponses = a.mu.responses.stalled, a.mu.lastResponses.stalled
	a.mu.period++
	for _, u := range []*unsentBytes{&a.mu.responses, &a.mu.lastResponses} {
		*u = unsentBytes{stalled: u.stalled + u.progressing}
	}
	return responses, lastResponses
}
