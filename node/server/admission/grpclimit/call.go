package grpclimit

import (
	"context"
	"errors"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/server/admission"
)

const (
	// messageOverhead is the memory that keeps track of a message that is being sent.
	messageOverhead = 512
	// relayCopies is how many times a response of the JSON gateway is charged: it is encoded, decoded, and written as
	// JSON to a buffer that grows.
	relayCopies = 4
)

// call is the context of a handler, with the memory of its last request and of its response.
type call struct {
	context.Context
	account  *admission.Account
	stream   *stream          // nil if the call came through the HTTP server
	relay    *admission.Relay // nil otherwise
	maxBytes int              // of a request

	reservation  admission.Reservation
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
		c.relay = admission.RelayOf(ctx)
		c.account = c.relay.Account
		c.reservation.Copies = relayCopies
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

// Reservation returns the memory for the response to the unary request of ctx. It stays charged until the response is
// written.
func Reservation(ctx context.Context) *admission.Reservation { return &callOf(ctx).reservation }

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

// SendLarge builds and sends a message that takes at most the given bytes of memory. It builds the message only when
// there is room, and a large one in a slot, because many clients may ask for one at the same time. The error is
// admission.ErrSlowClient if there is no room in time, *admission.TooLargeError, or comes from build, the stream or its
// context.
func SendLarge(s grpc.ServerStream, bytes int, build func(*admission.Slot) (proto.Message, error)) error {
	c := callOf(s.Context())
	reserved := c.cost(bytes)
	err := c.account.AwaitMessage(s.Context(), reserved)
	if errors.Is(err, admission.ErrFull) {
		return admission.ErrSlowClient
	}
	if err != nil {
		return err
	}

	out := &outgoing{call: c, slot: c.account.MessageSlot(s.Context()), reserved: reserved}
	defer out.slot.Release()
	if bytes > admission.LargeMessageBytes {
		err = out.slot.Step()
	}
	if err == nil {
		out.message, err = build(out.slot)
	}
	if err != nil {
		c.account.Release(reserved)
		return err
	}

	out.size = proto.Size(out.message)
	return s.SendMsg(out)
}
