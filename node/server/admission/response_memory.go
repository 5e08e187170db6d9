package admission

import (
	"context"
	"errors"
	"fmt"
	"time"

	"raftsman.dev/node/server/admission/fair"
)

// IncludedResponseBytes is the response size that is already covered by the charge for a request. A small response
// therefore never waits for memory.
const IncludedResponseBytes = 2 << 10

// TooLargeError reports that a request or its response can never fit in the request memory. The request was not
// executed.
type TooLargeError struct {
	Request bool  // true if the request is too large, false if the response is
	Limit   int64 // in bytes
}

// Error describes the limit and how to stay within it.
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

// CheckResponse returns a *TooLargeError if bytes exceeds the memory limit for a single response.
func (a *Account) CheckResponse(bytes int64) error {
	if limit := a.controller.MaxResponseBytes(); bytes > limit {
		return a.LogRejection(&TooLargeError{Limit: limit})
	}
	return nil
}

// CheckRequest returns a *TooLargeError if bytes exceeds the size limit for a single request. The limit is lower than
// for a response, because a write is charged only once although the log and the store make several copies of it.
func (a *Account) CheckRequest(bytes int64) error {
	if limit := a.controller.Limit() / 4; bytes > limit {
		return a.LogRejection(&TooLargeError{Request: true, Limit: limit})
	}
	return nil
}

// errNoRoom aborts one attempt in ResponseMemory.Build.
var errNoRoom = errors.New("no room for the next part of the response")

// ResponseMemory tracks the memory for one response while the response is being built. It takes that memory from the
// request memory, a pool that all clients of the member share, through the Account of the client's connection. It is
// not safe for concurrent use.
//
// The size of a response is not known in advance, so the memory is reserved piece by piece. If requests waited while
// holding partial responses, they could fill the memory and deadlock. Instead, a request that runs out of memory
// releases all of it, waits for a larger amount, and builds the response again from the start.
type ResponseMemory struct {
	Account *Account
	// Copies is the factor by which the response size is multiplied when it is charged. It is 1 for gRPC, and higher
	// for a response that is also converted to JSON.
	Copies int64
	// RequestBytes is the memory that the request itself holds.
	RequestBytes int64
	// Bytes is the memory that is currently reserved. The owner of the ResponseMemory must release it.
	Bytes int64

	// waited is the total time that the request has spent in Await.
	waited time.Duration
}

// Build calls build to construct a response of unknown size. build must call reserve before it allocates each part. If
// reserve fails, build must return that error without side effects. Build then waits for more memory and calls build
// again. The returned error comes from build or Await.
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

// Scan is like Build, but for a read of unknown length, which must also take turns with other reads on the CPUs. read
// must call step after each part of its work, and must return an error from step just like an error from reserve. Scan
// may restart read, so read must be safe to call more than once.
//
// A read runs only while it holds a slot, and there is one slot for each CPU. Reads wait for a slot in flows, which are
// FIFO queues. Each user has separate flows for short, medium and long work, so that short reads overtake long ones. A
// read starts as short work, and moves to another flow if it turns out to be longer:
//
//	a list of 3 keys                           finishes before its first step
//	a list of 200 KB                           continues as medium work
//	a list of 5 MB                             continues as medium work, and then as long work
//	either list, if that flow has a backlog    stops, and restarts at the end of the backlog
//
// A list is therefore restarted at most twice for this reason, and repeats a few milliseconds of work. If lists were
// paused or served round-robin instead, thousands of them could each keep an iterator open, and so pin memtables that
// are not charged to any account.
func (r *ResponseMemory) Scan(ctx context.Context, read func(reserve func(int) error, step func() error) error) error {
	slot := r.Account.controller.readSlot(ctx, r.Account.User(), fair.Short)
	build := func(reserve func(bytes int) error) error {
		attempt := scanAttempt{slot: slot, grow: reserve}
		return slot.Run(func() error { return read(attempt.reserve, attempt.step) })
	}

	for {
		// step returns errLongRead if the read must restart behind the backlog of another flow.
		if err := r.Build(ctx, build); !errors.Is(err, errLongRead) {
			return err
		}
		if r.waited == 0 { // a read that has waited for its memory keeps it, so as not to wait twice
			r.Release()
		}
	}
}

// A read counts as long once it exceeds either of these limits. Higher limits would increase the work that each long
// read repeats under overload. The byte limit detects a list of large values before the values are fetched.
const (
	mediumSteps = 2
	mediumBytes = 1 << 20
)

// scanAttempt counts the steps and bytes of one attempt in Scan, to classify the read as medium or long.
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

// MaxSize returns the maximum response size in bytes.
func (r *ResponseMemory) MaxSize() int {
	return int(r.Account.controller.MaxResponseBytes() / r.Copies)
}

// NextSize returns the response size to wait for after an attempt has run out of memory at needed bytes. It is normally
// twice that size, which bounds the total work of all attempts. However, the size grows by at most an eighth of
// MaxSize, because twice a large amount may never become free.
func (r *ResponseMemory) NextSize(needed int) int {
	return max(needed, min(2*needed, needed+r.MaxSize()/8, r.MaxSize()))
}

// Try reserves enough memory for a response of the given total size, and reports whether that memory was available
// immediately.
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

// Await is like Try, but waits for the memory. All calls together wait for at most ResponseTimeout. The error matches
// ErrFull, or is a *TooLargeError or the context's error.
func (r *ResponseMemory) Await(ctx context.Context, size int) error {
	if r.Try(size) {
		return nil
	}

	a, bytes := r.Account, r.Copies*int64(size)
	if err := a.CheckResponse(bytes); err != nil {
		return err
	}

	// Waiting requests must not fill the memory that they are waiting for. Release the partial response. The request
	// itself still holds RequestBytes, so reject it if its user's waiting requests would hold more than three fifths of
	// the request memory.
	r.Release()
	waiting := &a.user.Load().waiting
	defer waiting.Add(-r.RequestBytes)
	if waiting.Add(r.RequestBytes) > a.controller.Limit()/5*3 {
		return a.LogRejection(a.controller.memory.Reject(bytes))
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
