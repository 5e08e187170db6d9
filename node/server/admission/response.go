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
func (r *OutgoingResponse) Send(pieces int) {
	r.Account.mu.Lock()
	defer r.Account.mu.Unlock()
	r.period, r.pieces = r.Account.mu.period, pieces
	*r.counterLocked() += r.Bytes
}

// counterLocked returns the counter that includes the response's bytes.
func (r *OutgoingResponse) counterLocked() *int64 {
	u := &r.Account.mu.responses
	if r.IsLast {
		u = &r.Account.mu.lastResponses
	}
	if r.period == r.Account.mu.period {
		return &u.progressing
	}
	return &u.stalled
}

// Written records that a piece was written or discarded. The last piece ends the charge, or passes it to the Relay.
func (r *OutgoingResponse) Written() {
	a := r.Account
	a.mu.Lock()
	defer a.mu.Unlock()

	*r.counterLocked() -= r.Bytes
	r.pieces--
	if r.pieces > 0 {
		r.period = a.mu.period
		*r.counterLocked() += r.Bytes
		return
	}
	if r.Relay != nil {
		r.Relay.chargeResponseLocked(r.Bytes)
		return
	}

	a.releaseLocked(r.Bytes)
}

// MarkLast records that the response's stream has ended, so that the response was the last one on it.
func (r *OutgoingResponse) MarkLast() {
	a := r.Account
	a.mu.Lock()
	defer a.mu.Unlock()
	if r.pieces > 0 {
		*r.counterLocked() -= r.Bytes
		r.IsLast = true
		*r.counterLocked() += r.Bytes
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
