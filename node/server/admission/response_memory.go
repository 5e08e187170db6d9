package admission

import (
	"context"
	"errors"
	"fmt"
	"time"

	"raftsman.dev/node/server/admission/fair"
)

// IncludedResponseBytes of a response are part of the charge for its request, so a small response never waits.
const IncludedResponseBytes = 2 << 10

// TooLargeError says that a request or its response can never fit in the request memory. It was not executed.
type TooLargeError struct {
	Request bool  // otherwise the response
	Limit   int64 // in bytes
}

// Error names the limit and the remedies.
func (e *TooLargeError) Error() string {
	what := "response"
	remedy := "read fewer keys at a time (set a limit, use RangeStream, or delete without prev_kv), " +
		"use gRPC instead of HTTP, which takes four times the memory"
	if e.Request {
		what = "request"
		remedy = "send less data at a time"
	}
	return fmt.Sprintf("the %s needs more than the %.1f MiB of memory that this member allows for one: "+
		"%s, or raise the member's memory limit", what, float64(e.Limit)/(1<<20), remedy)
}

// CheckResponse returns a *TooLargeError if a response may not take that much memory.
func (a *Account) CheckResponse(bytes int64) error {
	if limit := a.controller.MaxResponseBytes(); bytes > limit {
		return a.Refuse(&TooLargeError{Limit: limit})
	}
	return nil
}

// CheckRequest returns a *TooLargeError if a request may not have that many bytes. It is charged once, but the log and
// the store make several copies of a write.
func (a *Account) CheckRequest(bytes int64) error {
	if limit := a.controller.Limit() / 4; bytes > limit {
		return a.Refuse(&TooLargeError{Request: true, Limit: limit})
	}
	return nil
}

// errNoRoom stops an attempt of ResponseMemory.Build.
var errNoRoom = errors.New("no room for the next part of the response")

// ResponseMemory is the memory for the response to one request, while the response is built. It is used by one goroutine.
type ResponseMemory struct {
	Account *Account
	// Copies is how many times each byte of the response is charged.
	Copies int64
	// RequestBytes is the memory that the request itself holds.
	RequestBytes int64
	// Bytes are reserved. The owner must release them.
	Bytes int64

	waited time.Duration
}

// Build builds a response whose size is not known. build calls reserve before it allocates each part, and returns the
// error of reserve without having changed anything. It is then called again with more room. The error comes from build
// or Await.
func (r *ResponseMemory) Build(ctx context.Context, build func(reserve func(bytes int) error) error) error {
	for {
		needed := 0
		err := build(func(bytes int) error {
			needed += bytes
			if !r.Try(needed) {
				return errNoRoom
			}
			return nil
		})
		if !errors.Is(err, errNoRoom) {
			return err
		}

		if err := r.Await(ctx, r.NextSize(needed)); err != nil {
			return err
		}
	}
}

// Scan is Build with a processor, for a read whose length is not known. The read calls step after each part of its
// work, and returns the error of step like the error of reserve.
//
// Every read begins in its user's line for short work, and moves on when it turns out to be longer:
//
//	a list of 3 keys                    ends before its first step
//	a list of 200 KB                    continues as medium work
//	a list of 5 MB                      continues as medium work, and then as long work
//	either, while such work waits       stops, and begins again behind that work
//
// A list thus begins again at most twice, and repeats a few milliseconds of work. If lists paused or took turns
// instead, thousands could each keep an iterator open, and with it memtables for which no account is charged.
func (r *ResponseMemory) Scan(ctx context.Context, read func(reserve func(int) error, step func() error) error) error {
	slot := r.Account.controller.readSlot(ctx, r.Account.User(), fair.Short)
	build := func(reserve func(bytes int) error) error {
		attempt := scanAttempt{slot: slot, grow: reserve}
		return slot.Run(func() error { return read(attempt.reserve, attempt.step) })
	}

	for {
		if err := r.Build(ctx, build); !errors.Is(err, errLongRead) {
			return err
		}
		if r.waited == 0 { // otherwise it would wait twice for the same memory
			r.Release()
		}
	}
}

// A read is long beyond either limit. Higher limits would add to the work that each long read repeats under overload.
// The bytes reveal a list of large values before it has fetched them.
const (
	mediumSteps = 2
	mediumBytes = 1 << 20
)

// scanAttempt measures the length of one attempt of Scan.
type scanAttempt struct {
	slot  *Slot
	grow  func(bytes int) error
	steps int
	bytes int
}

func (a *scanAttempt) reserve(bytes int) error {
	a.bytes += bytes
	return a.grow(bytes)
}

func (a *scanAttempt) step() error {
	a.steps++
	if a.steps > mediumSteps || a.bytes > mediumBytes {
		return a.slot.stepOfScan(fair.Long)
	}
	return a.slot.stepOfScan(fair.Medium)
}

// MaxSize returns the size of the largest response, in bytes.
func (r *ResponseMemory) MaxSize() int {
	return int(r.Account.controller.MaxResponseBytes() / r.Copies)
}

// NextSize returns the size to wait for after a response has needed at least some bytes. Doubling bounds the work of
// all attempts. Large sizes grow more slowly, because twice the room may never become free.
func (r *ResponseMemory) NextSize(needed int) int {
	return max(needed, min(2*needed, needed+r.MaxSize()/8, r.MaxSize()))
}

// Try grows the reservation for a response of the given size, if there is room now.
func (r *ResponseMemory) Try(size int) bool {
	missing := r.Copies*int64(size) - IncludedResponseBytes - r.Bytes
	if missing <= 0 {
		return true
	}

	if size > r.MaxSize() || !r.Account.memory.TryGrow(fair.Request{Cost: missing, Headroom: headroomResponse}) {
		return false
	}
	r.Bytes += missing
	return true
}

// Await is Try, but waits for room, for ResponseTimeout in all calls together. The error matches ErrFull, or is a
// *TooLargeError or the context's.
func (r *ResponseMemory) Await(ctx context.Context, size int) error {
	if r.Try(size) {
		return nil
	}

	a, bytes := r.Account, r.Copies*int64(size)
	if err := a.CheckResponse(bytes); err != nil {
		return err
	}

	// Waiting requests must not fill the room that they wait for: neither with parts of their responses, nor with
	// their own bytes.
	r.Release()
	waiting := &a.user.Load().waiting
	defer waiting.Add(-r.RequestBytes)
	if waiting.Add(r.RequestBytes) > a.controller.Limit()/5*3 {
		return a.Refuse(a.controller.memory.Reject(bytes))
	}

	began := time.Now()
	err := a.await(ctx, fair.Request{Cost: bytes, Headroom: headroomResponse, Timeout: ResponseTimeout - r.waited})
	r.waited += time.Since(began)
	if err == nil {
		r.Bytes = bytes
	}
	return err
}

// Release releases all reserved bytes.
func (r *ResponseMemory) Release() {
	r.Account.Release(r.Bytes)
	r.Bytes = 0
}
