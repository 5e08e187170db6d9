package grpclimit

import (
	"context"
	"errors"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/server/admission"
)

// This file charges the memory of an RPC to its connection's account, which draws on the memory that all clients share.
// To charge, or reserve, is to count bytes against that account until they are released. An RPC has these charges:
//
//	memory                 charged by                     released
//	request on the wire    the stream, as bytes arrive    by the stream, or by releaseRequest
//	decoded request        reserveDecoded                 by releaseRequest or end
//	unary response         the handler, and then respond  once it has been written
//	message of a stream    admitMessage                   once it has been written
//
// Here, a stream is the HTTP/2 stream that carries the RPC. Encoding a large message also needs a slot, which is a
// permit to use one processor.

const (
	// messageOverhead is the bookkeeping memory for a message that is being sent.
	messageOverhead = 512
	// gatewayCopies is the factor by which a JSON gateway response is multiplied when it is charged. The response is
	// encoded, decoded, and then written as JSON to a growing buffer.
	gatewayCopies = 4
)

// call tracks the memory of one RPC's most recent request and of its response. It is also the context that the RPC's
// handler receives.
type call struct {
	context.Context
	account  *admission.Account
	stream   *stream             // nil if the call came through the HTTP server
	httpCall *admission.HTTPCall // nil unless the call came through the HTTP server
	unary    bool
	maxBytes int // maximum request size
	txnOps   int // see Config.MaxTxnOps

	response     admission.ResponseMemory
	encoder      Encoder // see RespondWith
	floodLimiter admission.FloodLimiter
	arrivedBytes int // size of the last request on the wire, as charged by the stream
	requestBytes int // size of the last request after decompression

	// The lock is needed because a goroutine that receives requests may outlive the handler.
	mu struct {
		sync.Mutex
		decoded int64 // bytes charged for decoding the last request
		ended   bool
	}
}

type callKey struct{}

// Value implements context.Context.
func (c *call) Value(key any) any {
	if key == (callKey{}) {
		return c
	}
	return c.Context.Value(key)
}

func (s *Server) newCall(ctx context.Context) *call {
	c := &call{Context: ctx, maxBytes: s.cfg.MaxMessageBytes, txnOps: s.cfg.MaxTxnOps}
	c.stream, _ = ctx.Value(streamKey{}).(*stream)
	if c.stream != nil {
		c.account = c.stream.conn.account
		c.response.Copies = 1
	} else {
		c.httpCall = admission.HTTPCallOf(ctx)
		c.account = c.httpCall.Account
		c.response.Copies = gatewayCopies
	}
	c.response.Account = c.account
	return c
}

func callOf(ctx context.Context) *call {
	c, _ := ctx.Value(callKey{}).(*call)
	return c
}

// Account returns the account that the RPC of ctx is charged to, or nil if the RPC did not come through a Server.
func Account(ctx context.Context) *admission.Account {
	if c := callOf(ctx); c != nil {
		return c.account
	}
	return nil
}

// ResponseMemory returns the response memory of the unary RPC of ctx. The memory stays charged until the response has
// been written.
func ResponseMemory(ctx context.Context) *admission.ResponseMemory { return &callOf(ctx).response }

// RespondWith makes the unary RPC of ctx send e instead of the message that its handler returns. Interceptors still see
// that message. It has no effect if the RPC fails.
func RespondWith(ctx context.Context, e Encoder) { callOf(ctx).encoder = e }

// RequestBytes returns the encoded request size of the unary RPC of ctx.
func RequestBytes(ctx context.Context) int { return callOf(ctx).requestBytes }

// Header is like metadata.ValueFromIncomingContext, which is slow for a missing key because it then compares all keys
// without regard to case. HTTP/2 allows only lower case, so key must be in lower case. The result must not be modified.
func Header(ctx context.Context, key string) []string {
	if c := callOf(ctx); c != nil && c.stream != nil {
		return c.stream.header[key]
	}
	return metadata.ValueFromIncomingContext(ctx, key)
}

// CancelWith returns a context for the handler of the RPC of ctx that is also canceled when other is. The RPC still
// ends with the handler's result. The caller must call stop when the handler has returned.
func CancelWith(ctx, other context.Context) (_ context.Context, stop func() bool) {
	// A unary call has already received its request, so it can do without a context of its own. A streaming RPC cannot,
	// because gRPC would fail its next Recv and send that error to the client.
	if c := callOf(ctx); c != nil && c.stream != nil && c.unary {
		return ctx, context.AfterFunc(other, c.stream.cancel)
	}

	ctx, cancel := context.WithCancel(ctx)
	unlink := context.AfterFunc(other, cancel)
	return ctx, func() bool {
		defer cancel()
		return unlink()
	}
}

// EndStream ends the stream of ctx, even while a Send is blocked on the client, and logs the limit that made this
// necessary. It closes the whole connection instead if the stream came through the HTTP server, or if an earlier
// EndStream has not ended it.
func EndStream(ctx context.Context, limit error) {
	c := callOf(ctx)
	stall := admission.StalledStream{Account: c.account, End: c.account.Disconnect}
	if c.stream != nil {
		stall.End = c.stream.reset
	}
	stall.EndFor(limit)
}

// reserveDecoded reserves additional memory for decoding the last request. It returns the same errors as
// admission.Account.AwaitRequest.
func (c *call) reserveDecoded(bytes int64) error {
	held := c.response.RequestBytes + c.httpCall.BodyBytes()
	if err := c.account.AwaitRequest(c, held, bytes); err != nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if c.mu.ended {
		// The handler has returned during the wait, so nothing would release these bytes later.
		c.account.Release(bytes)
		return context.Canceled
	}
	c.mu.decoded += bytes
	c.response.RequestBytes += bytes
	return nil
}

// releaseRequest releases the memory of the last request that was received on a streaming RPC.
func (c *call) releaseRequest() {
	c.stream.releaseArrived(int64(c.arrivedBytes))
	c.arrivedBytes = 0

	c.mu.Lock()
	defer c.mu.Unlock()
	c.account.Release(c.mu.decoded)
	c.mu.decoded = 0
}

// end releases the memory of the last decoded request. It is called when the handler has returned.
func (c *call) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.account.Release(c.mu.decoded)
	c.mu.decoded = 0
	c.mu.ended = true
}

// cost returns the memory to charge for an outgoing message of the given size.
func (c *call) cost(size int) int64 { return c.response.Copies*int64(size) + messageOverhead }

// respond prepares a unary response for sending. The memory that the handler has reserved moves from the call to the
// result, which holds it until the response has been written. If the response needs more memory and none is free,
// respond returns admission.ErrResponseDropped.
func (c *call) respond(response proto.Message) (*outgoing, error) {
	out := &outgoing{call: c, message: c.encoder, reserved: c.response.Bytes}
	c.encoder = nil
	if out.message == nil {
		out.message = generated{response}
	}
	out.size = out.message.MemoryBytes()

	// Handlers reserve memory only for responses that contain keys. For others, such as a user list, reserve it now.
	// The charge for every request already includes a small response, and a tiny shortfall is ignored.
	covered := out.reserved + admission.IncludedResponseBytes
	if missing := c.cost(out.size) - covered; missing > messageOverhead {
		if c.account.Reserve(missing) != nil {
			return nil, admission.ErrResponseDropped
		}
		out.reserved += missing
	}
	c.response.Bytes = 0
	return out, nil
}

// SendEncoded sends the message that encode returns, whose chunks keep at most size bytes alive and are never modified.
// Because many clients may need a large message at the same time, encode is called only once the memory has been
// reserved, and for a large message also a processor slot. For a small message, the slot argument is nil.
//
// The error is admission.ErrSlowClient if no memory became available in time. It may also be an
// *admission.TooLargeError, or come from encode, the stream or the stream's context.
func SendEncoded(s grpc.ServerStream, size int, encode func(*admission.Slot) (mem.BufferSlice, error)) error {
	out, err := admitMessage(s.Context(), size)
	if err != nil {
		return err
	}
	defer out.slot.Release()

	if out.encoded, err = encode(out.slot); err != nil {
		out.call.account.Release(out.reserved)
		return err
	}
	return s.SendMsg(out)
}

// Send is like SendEncoded for a message that encodes itself.
func Send(s grpc.ServerStream, e Encoder) error {
	out, err := admitMessage(s.Context(), e.MemoryBytes())
	if err != nil {
		return err
	}
	defer out.slot.Release()

	out.message = e
	return s.SendMsg(out)
}

// admitMessage waits for the memory for a stream's next message, and for a slot if the message is large. The caller
// must release the slot.
func admitMessage(ctx context.Context, size int) (*outgoing, error) {
	c := callOf(ctx)
	out := &outgoing{call: c, size: size, reserved: c.cost(size)}
	err := c.account.AwaitMessage(ctx, out.reserved)
	if errors.Is(err, admission.ErrFull) {
		return nil, admission.ErrSlowClient
	}
	if err != nil {
		return nil, err
	}

	if size > admission.LargeMessageBytes {
		out.slot = c.account.MessageSlot(ctx)
		// Step waits until the slot holds a processor.
		if err := out.slot.Step(); err != nil {
			out.slot.Release()
			c.account.Release(out.reserved)
			return nil, err
		}
	}
	return out, nil
}
