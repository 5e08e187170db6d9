package admission

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// IncludedResponseBytes of a response are part of the charge for its request, so a small response never waits.
const IncludedResponseBytes = 2 << 10

// TooLargeError says that a response can never fit in the quota. The request was not executed.
type TooLargeError struct {
	Bytes int64 // the memory that the response needs at least
	Limit int64
}

// Error names both sizes, and the remedies.
func (e *TooLargeError) Error() string {
	const mib = 1 << 20
	return fmt.Sprintf("the response needs at least %.1f MiB of memory, and this member allows %.1f MiB for one: "+
		"read fewer keys at a time (set a limit, use RangeStream, or delete without prev_kv), "+
		"or raise the member's memory limit",
		float64(e.Bytes)/mib, float64(e.Limit)/mib)
}

// Reservation is the memory that one request has reserved for its response while the response is built. It is used by
// one goroutine.
type Reservation struct {
	Account *Account
	// Copies is how many times each byte of the response is charged.
	Copies int64
	// RequestBytes is the memory that the request itself holds.
	RequestBytes int64
	// Bytes are reserved. The owner must release them.
	Bytes int64

	needed int64 // more than Bytes after an Add that failed
}

// Add reserves more bytes for the response. It does not wait. The error is ErrFull.
func (r *Reservation) Add(bytes int) error {
	r.needed += r.Copies * int64(bytes)
	missing := r.needed - IncludedResponseBytes - r.Bytes
	if missing <= 0 {
		return nil
	}

	if r.needed > r.Account.quota.MaxResponseBytes() || !r.Account.tryTake(missing, spareResponse, false) {
		return ErrFull
	}
	r.Bytes += missing
	return nil
}

// Await follows an Add that failed. It releases everything, and waits until it can reserve the whole response, which
// can then be built again. measure passes the bytes of the response to add without allocating them, and returns the
// error of add. The requests of an identity take turns. The error is ErrFull, *TooLargeError, or that of measure or of
// the context.
func (r *Reservation) Await(ctx context.Context, measure func(add func(bytes int) error) error) error {
	wanted := r.needed
	r.Account.Release(r.Bytes)
	r.Bytes = 0
	r.needed = 0

	deadline := time.Now().Add(ResponseTimeout)
	endTurn, err := r.awaitTurn(ctx)
	if err != nil {
		return err
	}
	defer endTurn()

	var measured int64
	err = measure(func(bytes int) error {
		measured += r.Copies * int64(bytes)
		if measured > 4*r.Account.quota.limit { // a request can ask for the whole store a hundred times
			return ErrFull
		}
		return nil
	})
	if err != nil && !errors.Is(err, ErrFull) {
		return err
	}

	wanted = max(wanted, measured)
	if err := r.Account.Await(ctx, wanted, time.Until(deadline)); err != nil {
		return err
	}
	r.Bytes = wanted
	return nil
}

// awaitTurn waits for the identity's earlier requests, each of which has an earlier deadline. It returns ErrFull at
// once if the waiting requests would hold more than a quarter of the quota: they might fill the room that they wait
// for.
func (r *Reservation) awaitTurn(ctx context.Context) (end func(), err error) {
	q, s := r.Account.quota, r.Account.share.Load()
	addWaiting := func(bytes int64) int64 {
		q.mu.Lock()
		defer q.mu.Unlock()
		s.waiting += bytes
		return s.waiting
	}

	defer addWaiting(-r.RequestBytes)
	if addWaiting(r.RequestBytes) > q.limit/4 {
		return nil, ErrFull
	}

	select {
	case s.turn <- struct{}{}:
		return func() { <-s.turn }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
