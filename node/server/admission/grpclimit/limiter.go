package grpclimit

import (
	"context"
	"errors"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	encodingproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/admission/grpcmeter"
	"raftsman.dev/node/store/turn"
)

const (
	// streamOverhead is the memory of a stream's second goroutine.
	streamOverhead = 8 << 10
	// messageOverhead is the memory that keeps track of a message that is being sent.
	messageOverhead = 512
	// relayCopies is how many times a response of the JSON gateway is charged: it is encoded, decoded, and written as
	// JSON to a buffer that grows.
	relayCopies = 4
	// maxStreams bounds the open streams of a connection. gRPC's protection against HTTP/2 rapid resets uses the same
	// limit.
	maxStreams = 10_000
)

// Options returns the options with which a gRPC server charges its responses, and the decoding of its requests. All
// connections of the server must come from q.Listener. maxMessageBytes bounds a request, both compressed and
// decompressed. traffic counts the bytes of the messages.
func Options(q *admission.Quota, maxMessageBytes int, traffic *Traffic) []grpc.ServerOption {
	l := limiter{maxMessageBytes: maxMessageBytes}
	decoder := deferringCodec{encoding.GetCodecV2(encodingproto.Name)}
	return []grpc.ServerOption{
		// Clients that reach this limit wait. With a limit beyond the quota they would get errors.
		grpc.MaxConcurrentStreams(uint32(min(maxStreams, q.Limit()/2/grpcmeter.RequestOverhead))),
		grpc.ForceServerCodecV2(newCodec(grpcmeter.Codec{CodecV2: decoder}, traffic)),
		grpc.MaxRecvMsgSize(maxMessageBytes),
		//nolint:staticcheck // its successor is global, and would compress responses without a charge
		grpc.RPCDecompressor(deferringDecompressor{}),
		grpc.ChainUnaryInterceptor(l.interceptUnary),
		grpc.ChainStreamInterceptor(l.interceptStream),
	}
}

// limiter has the interceptors of a server.
type limiter struct{ maxMessageBytes int }

// payer is who is charged for a request.
type payer struct {
	account *admission.Account
	relay   *admission.Relay // nil unless the request came through the HTTP server
}

func payerOf(ctx context.Context) payer {
	if relay := admission.RelayOf(ctx); relay != nil {
		return payer{account: relay.Account, relay: relay}
	}
	if p, ok := peer.FromContext(ctx); ok {
		return payer{account: admission.AccountOf(p.Addr)}
	}
	return payer{}
}

// Account returns the account that is charged for the request of ctx; nil if its connection has none.
func Account(ctx context.Context) *admission.Account { return payerOf(ctx).account }

// copies is how many times the bytes of a response are charged.
func (p payer) copies() int64 {
	if p.relay != nil {
		return relayCopies
	}
	return 1
}

// cost returns the charge for a message of the given size while it is sent.
func (p payer) cost(size int) int64 { return p.copies()*int64(size) + messageOverhead }

// decode reserves the memory by which a request grows, and then decompresses and decodes it. The caller releases the
// reserved bytes.
func (p payer) decode(ctx context.Context, request proto.Message, maxBytes int) (reserved int64, err error) {
	encoded := request.ProtoReflect().GetUnknown()
	if len(encoded) == 0 {
		return 0, nil
	}

	compressed := isCompressed(encoded)
	if compressed {
		if reserved, err = p.reserveContent(ctx, encoded, maxBytes); err != nil {
			return 0, err
		}
		defer p.account.Quota().PlanAllocation(reserved)()
	}

	err = turn.Run(ctx, func() (err error) {
		if compressed {
			if encoded, err = p.decompress(encoded, reserved); err != nil {
				return err
			}
			request.ProtoReflect().SetUnknown(encoded)
		}

		if growth := decodedGrowth(encoded, request.ProtoReflect().Descriptor()); growth > includedGrowth {
			bytes := growth + int64(len(encoded)) // both forms exist for a moment
			if err := p.reserveInTurn(ctx, bytes); err != nil {
				return err
			}
			reserved += bytes
		}
		if err := ctx.Err(); err != nil { // the reservation may have ended with the connection
			return err
		}
		return decodeDeferred(request)
	})
	return reserved, err
}

// reserveInTurn reserves memory that the current turn allocates next. It pauses the turn meanwhile.
func (p payer) reserveInTurn(ctx context.Context, bytes int64) error {
	var done func()
	err := turn.Pause(ctx, func() error {
		err := p.account.AwaitRequest(ctx, bytes)
		if err == nil {
			done = p.account.Quota().PlanAllocation(bytes)
		}
		return err
	})
	if err == nil {
		done()
	}
	return err
}

// interceptUnary charges the response to a request, from the first reservation of its handler until it is written.
func (l limiter) interceptUnary(
	ctx context.Context,
	request any,
	_ *grpc.UnaryServerInfo,
	handle grpc.UnaryHandler,
) (any, error) {
	p := payerOf(ctx)
	growth, err := p.decode(ctx, request.(proto.Message), l.maxMessageBytes)
	defer p.account.Release(growth)
	if err != nil {
		return nil, err
	}

	handlerCtx := &requestContext{Context: ctx, request: request.(proto.Message)}
	reservation := &handlerCtx.reservation
	*reservation = admission.Reservation{Account: p.account, Copies: p.copies(), RequestBytes: growth}
	response, err := handle(handlerCtx, request)
	if err != nil {
		p.account.Release(reservation.Bytes)
		return nil, err
	}

	// The reservation becomes the charge of the response: memory that is released in between admits another request.
	out := newOutgoing(ctx, p, response.(proto.Message), reservation.Bytes)
	if missing := p.cost(out.size) - admission.IncludedResponseBytes - out.reserved; missing > messageOverhead {
		// The handler reserves nothing, or the values of a write have grown since they were measured.
		if p.account.Reserve(missing) != nil {
			p.account.Release(out.reserved)
			return nil, admission.ErrResponseDropped
		}
		out.reserved += missing
	}
	return out, nil
}

// requestContext is the context of a unary request, with the memory that is reserved for its response.
type requestContext struct {
	context.Context
	request     proto.Message
	reservation admission.Reservation
}

type requestContextKey struct{}

// Value implements context.Context.
func (c *requestContext) Value(key any) any {
	if key == (requestContextKey{}) {
		return c
	}
	return c.Context.Value(key)
}

// RequestBytes returns the encoded size of the unary request of ctx; 0 if there is none.
func RequestBytes(ctx context.Context) int64 {
	if c, ok := ctx.Value(requestContextKey{}).(*requestContext); ok {
		return int64(proto.Size(c.request))
	}
	return 0
}

// reserveAttempts is how often a response is built. A third attempt is needed only if the data has grown.
const reserveAttempts = 4

// WithReservation builds the response to a unary request. build calls reserve before it allocates a part of the
// response, and returns the error of reserve without having written anything. WithReservation then waits for room for
// the bytes that measure reports, and calls build again. The error is that of build or of Reservation.Await.
func WithReservation(ctx context.Context, build, measure func(reserve func(bytes int) error) error) error {
	c := ctx.Value(requestContextKey{}).(*requestContext)
	for attempt := 1; ; attempt++ {
		done := c.reservation.Account.Quota().PlanAllocation(c.reservation.Bytes)
		err := build(c.reservation.Add)
		done()
		if !errors.Is(err, admission.ErrFull) || attempt == reserveAttempts {
			return err
		}

		if attempt == 1 {
			c.reservation.RequestBytes += int64(grpcmeter.RequestOverhead + proto.Size(c.request))
		}
		if err := c.reservation.Await(ctx, measure); err != nil {
			return err
		}
	}
}

// Reserve is WithReservation for a response whose size is known before it is built.
func Reserve(ctx context.Context, bytes int) error {
	reserve := func(add func(bytes int) error) error { return add(bytes) }
	return WithReservation(ctx, reserve, reserve)
}

func (l limiter) interceptStream(
	server any,
	s grpc.ServerStream,
	_ *grpc.StreamServerInfo,
	handle grpc.StreamHandler,
) error {
	p := payerOf(s.Context())
	if err := p.account.Reserve(streamOverhead); err != nil {
		return err
	}
	defer p.account.Release(streamOverhead)

	charged := &chargedStream{ServerStream: s, limiter: l, payer: p}
	defer charged.end()
	return handle(server, charged)
}

// chargedStream is a stream whose messages are charged.
type chargedStream struct {
	grpc.ServerStream
	limiter
	payer payer

	// The goroutine that receives may outlive the handler.
	mu    sync.Mutex
	held  int64 // bytes of the last received message
	ended bool
}

// hold replaces the reservation of the last received message with another one, which the caller has made.
func (s *chargedStream) hold(bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.payer.account.Release(s.held)
	s.held = 0
	if s.ended {
		s.payer.account.Release(bytes)
	} else {
		s.held = bytes
	}
}

// end follows the return of the handler.
func (s *chargedStream) end() {
	s.mu.Lock()
	s.ended = true
	s.mu.Unlock()
	s.hold(0)
}

// RecvMsg charges a message that is large or grows much, until the handler asks for the next one or returns. The
// handler charges what it keeps for longer.
func (s *chargedStream) RecvMsg(m any) error {
	s.hold(0)
	s.payer.account.Turns().Pace(1) // one frame may bring thousands of messages
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	defer s.payer.relay.NoteReceived()

	// The charge for the arriving message has ended, and a large one may wait for its turn.
	message := m.(proto.Message)
	encoded := int64(len(message.ProtoReflect().GetUnknown()))
	if encoded == 0 {
		return nil
	}
	if err := s.payer.account.Reserve(encoded); err != nil {
		return err
	}

	growth, err := s.payer.decode(s.Context(), message, s.maxMessageBytes)
	s.hold(encoded + growth)
	return err
}

// SendMsg reserves memory before it encodes a message. It fails like SendLarge.
func (s *chargedStream) SendMsg(m any) error {
	if _, charged := m.(*outgoing); charged {
		s.payer.account.Turns().Pace(1)
		return s.ServerStream.SendMsg(m)
	}

	message := m.(proto.Message)
	return SendLarge(s, proto.Size(message), func() (proto.Message, error) { return message, nil })
}

// SendLarge builds and sends a message that takes at most the given bytes of memory. It builds the message only when
// there is room, because many clients may ask for large messages at the same time. The error is
// admission.ErrSlowClient if there is no room in time, *admission.TooLargeError, or that of build, the stream or its
// context.
func SendLarge(s grpc.ServerStream, bytes int, build func() (proto.Message, error)) error {
	ctx := s.Context()
	p := payerOf(ctx)
	reserved := p.cost(bytes)
	err := p.account.Await(ctx, reserved, admission.ResponseTimeout)
	if errors.Is(err, admission.ErrFull) {
		return admission.ErrSlowClient
	}
	if err != nil {
		return err
	}

	message, err := build()
	if err != nil {
		p.account.Release(reserved)
		return err
	}
	return s.SendMsg(newOutgoing(ctx, p, message, reserved))
}
