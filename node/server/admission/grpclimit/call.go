package grpclimit

import (
	"context"
	"errors"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/server/admission"
)

const (
	// messageOverhead is the memory that keeps track of a message that is being sent.
	messageOverhead = 512
	// gatewayCopies is how many times a response of the JSON gateway is charged: it is encoded, decoded, and written as
	// JSON to a buffer that grows.
	gatewayCopies = 4
)

// call is the context of a handler, with the memory of its last request and of its response.
type call struct {
	context.Context
	account  *admission.Account
	stream   *stream             // nil if the call came through the HTTP server
	httpCall *admission.HTTPCall // nil otherwise
	maxBytes int                 // of a request

	reservation  admission.ResponseMemory
	burst        admission.Burst
	arrivedBytes int // of the last request, as the stream has charged it
	requestBytes int // of the last request after decompression

	// The goroutine that receives may outlive the handler.
	mu struct {
		sync.Mutex
		decoded int64 // bytes that are charged for decoding the last request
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
	c := &call{Context: ctx, maxBytes: s.cfg.MaxMessageBytes}
	c.stream, _ = ctx.Value(streamKey{}).(*stream)
	if c.stream != nil {
		c.account = c.stream.conn.account
		c.reservation.Copies = 1
	} else {
		c.httpCall = admission.HTTPCallOf(ctx)
		c.account = c.httpCall.Account
		c.reservation.Copies = gatewayCopies
	}
	c.reservation.Account = c.account
	return c
}

func callOf(ctx context.Context) *call {
	c, _ := ctx.Value(callKey{}).(*call)
	return c
}

// Account returns the account that is charged for the request of ctx; nil if it has not come through a Server.
func Account(ctx context.Context) *admission.Account {
	if c := callOf(ctx); c != nil {
		return c.account
	}
	return nil
}

// ResponseMemory returns the memory for the response to the unary request of ctx. It stays charged until the response is
// written.
func ResponseMemory(ctx context.Context) *admission.ResponseMemory { return &callOf(ctx).reservation }

// RequestBytes returns the encoded size of the unary request of ctx.
func RequestBytes(ctx context.Context) int { return callOf(ctx).requestBytes }

// EndStream ends the stream of ctx, also while a Send waits for the client, and logs the limit that requires this. Over
// HTTP, and at a second call, it closes the connection.
func EndStream(ctx context.Context, limit error) {
	c := callOf(ctx)
	stall := admission.Stall{Account: c.account, End: c.account.Disconnect}
	if c.stream != nil {
		stall.End = c.stream.reset
	}
	stall.EndFor(limit)
}

// reserveDecoded reserves more memory for the last request. It fails like Account.AwaitRequest.
func (c *call) reserveDecoded(bytes int64) error {
	if err := c.account.AwaitRequest(c, bytes); err != nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if c.mu.ended {
		c.account.Release(bytes)
		return context.Canceled
	}
	c.mu.decoded += bytes
	c.reservation.RequestBytes += bytes
	return nil
}

// releaseRequest ends the charges for the last request of a stream.
func (c *call) releaseRequest() {
	c.stream.releaseArrived(int64(c.arrivedBytes))
	c.arrivedBytes = 0

	c.mu.Lock()
	defer c.mu.Unlock()
	c.account.Release(c.mu.decoded)
	c.mu.decoded = 0
}

// end follows the return of the handler.
func (c *call) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.account.Release(c.mu.decoded)
	c.mu.decoded = 0
	c.mu.ended = true
}

// cost returns the charge for a message of the given size while it is sent.
func (c *call) cost(size int) int64 { return c.reservation.Copies*int64(size) + messageOverhead }

// respond turns the reservation into the charge of a unary response. The error is admission.ErrResponseDropped.
func (c *call) respond(response proto.Message) (*outgoing, error) {
	out := &outgoing{call: c, message: response, size: proto.Size(response), reserved: c.reservation.Bytes}

	// Handlers reserve nothing for responses without keys, such as a list of users.
	if missing := c.cost(out.size) - admission.IncludedResponseBytes - out.reserved; missing > messageOverhead {
		if c.account.Reserve(missing) != nil {
			return nil, admission.ErrResponseDropped
		}
		out.reserved += missing
	}
	c.reservation.Bytes = 0
	return out, nil
}

// SendEncoded sends a message of at most the given size, which encode appends to an empty buffer. It calls encode only
// when there is room, and for a large message in a slot, because many clients may ask for one at the same time.
// Otherwise the slot is nil. The error is admission.ErrSlowClient if there is no room in time,
// *admission.TooLargeError, or comes from encode, the stream or its context.
func SendEncoded(s grpc.ServerStream, size int, encode func([]byte, *admission.Slot) ([]byte, error)) error {
	out, err := admitMessage(s.Context(), size)
	if err != nil {
		return err
	}
	defer out.slot.Release()

	encoded, err := encode(make([]byte, 0, size), out.slot)
	if err != nil {
		out.call.account.Release(out.reserved)
		return err
	}

	out.encoded = mem.BufferSlice{mem.SliceBuffer(encoded)}
	return s.SendMsg(out)
}

// admitMessage waits for the memory and the slot of a stream's next message. The caller must release the slot.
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
		if err := out.slot.Step(); err != nil {
			out.slot.Release()
			c.account.Release(out.reserved)
			return nil, err
		}
	}
	return out, nil
}
