package grpclimit

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	encodingproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/admission/grpcmeter"
)

// Memory that is charged in addition to the bytes of messages.
const (
	requestOverhead = 8 << 10  // a waiting request: its stream and the stack of its goroutine
	streamOverhead  = 16 << 10 // a stream with its two goroutines
	messageOverhead = 256      // a message that is being sent
	relayCopies     = 2        // of a response that the JSON gateway translates: the response itself and its JSON
)

// maxUnreserved is by how many bytes a response may exceed the reservation of its request even if the quota has no
// room. A larger one is dropped then. That happens to responses that reserve nothing, such as the keys of a lease, and
// to those of writes if the values have grown since they were measured.
const maxUnreserved = requestOverhead

// Limiter reserves the memory of requests and responses in a quota. Each is charged to the account of its connection: a
// request while it is handled, a response until gRPC or the JSON gateway has written it. Requests without such a
// connection share one account.
type Limiter struct {
	quota   *admission.Quota
	shared  *admission.Account
	traffic traffic
}

// StreamReadTimeout is how long a message of a stream waits for room: the longest time for which a client may read
// nothing.
const StreamReadTimeout = 2 * admission.SweepInterval

// New returns a Limiter for a quota.
func New(q *admission.Quota) *Limiter {
	return &Limiter{quota: q, shared: q.Open(nil)}
}

// maxStreams bounds the open streams of a connection. gRPC's protection against HTTP/2 rapid resets uses the same
// limit.
const maxStreams = 10_000

// Options returns the options with which a gRPC server charges its requests and responses.
func (l *Limiter) Options() []grpc.ServerOption {
	decoder := deferringCodec{encoding.GetCodecV2(encodingproto.Name)}
	return []grpc.ServerOption{
		// Clients that reach this limit wait. With a limit beyond the quota they would get errors.
		grpc.MaxConcurrentStreams(uint32(min(maxStreams, l.quota.MaxAccountBytes()/requestOverhead))),
		grpc.ForceServerCodecV2(codec{grpcmeter.Codec{CodecV2: decoder}, &l.traffic}),
		grpc.ChainUnaryInterceptor(l.unary),
		grpc.ChainStreamInterceptor(l.stream),
	}
}

// accountAndRelay returns the account that is charged for a request and, if the request comes from the JSON gateway,
// the gateway's HTTP request, otherwise nil.
func (l *Limiter) accountAndRelay(ctx context.Context) (*admission.Account, *admission.Relay) {
	if p, ok := peer.FromContext(ctx); ok {
		if a := admission.AccountOf(p.Addr); a != nil {
			return a, nil
		}
	}
	if relay := admission.RelayOf(ctx); relay != nil {
		return relay.Account, relay
	}
	return l.shared, nil
}

// MaxAccountBytes returns how many bytes one connection may reserve if there is no other.
func (l *Limiter) MaxAccountBytes() int64 { return l.quota.MaxAccountBytes() }

// Account returns the account that is charged for the request of ctx.
func (l *Limiter) Account(ctx context.Context) *admission.Account {
	a, _ := l.accountAndRelay(ctx)
	return a
}

// copies is how many times the bytes of a response are charged.
func copies(relay *admission.Relay) int {
	if relay != nil {
		return relayCopies
	}
	return 1
}

// unary charges a request while it is handled, and then its response until it is written.
func (l *Limiter) unary(
	ctx context.Context,
	request any,
	_ *grpc.UnaryServerInfo,
	handle grpc.UnaryHandler,
) (any, error) {
	account, relay := l.accountAndRelay(ctx)
	message := request.(proto.Message)
	cost := int64(requestOverhead+proto.Size(message)) + deferredBytes(message)

	grpcmeter.ReleaseRequest(ctx)
	if err := account.Admit(ctx, cost); err != nil {
		return nil, err
	}
	if err := decodeDeferred(message); err != nil {
		account.Release(cost)
		return nil, err
	}

	handlerCtx := &requestContext{Context: ctx, reservation: account.NewReservation(copies(relay))}
	response, err := handle(handlerCtx, request)
	cost += handlerCtx.reservation.Detach()
	if err != nil {
		account.Release(cost)
		return nil, err
	}

	return chargeResponse(account, relay, response.(proto.Message), cost)
}

// chargeResponse turns the bytes that a unary request has reserved into the charge of its response. This must be one
// step: memory that is released in between admits another request, and many responses may become ready at the same
// time.
func chargeResponse(account *admission.Account, relay *admission.Relay, m proto.Message, reserved int64) (any, error) {
	size := proto.Size(m)
	needed := int64(requestOverhead + copies(relay)*max(size, minBufferBytes))
	if needed-reserved <= maxUnreserved {
		account.Exchange(reserved, needed)
	} else if account.Reserve(needed-reserved) != nil {
		account.Release(reserved)
		return nil, admission.ErrResponseDropped
	}

	charged := admission.OutgoingResponse{Account: account, Bytes: needed, Relay: relay, IsLast: true}
	return &outgoingMessage{OutgoingResponse: charged, message: m, size: size}, nil
}

// requestContext is the context of a unary request, with the memory that is reserved for its response while the
// response is built.
type requestContext struct {
	context.Context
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

// reserveAttempts is how often a request is tried if there is no room for its response.
const reserveAttempts = 3

// WithReservation runs a unary request that reserves memory for its response while it builds the response. If there is
// no room, run must return the error of reserve without having written anything. The request then holds no memory
// while it waits for the next attempt. The error is that of run, admission.ErrFull or the context's.
func WithReservation(ctx context.Context, run func(reserve func(bytes int) error) error) error {
	reservation := &ctx.Value(requestContextKey{}).(*requestContext).reservation // released with the response
	for range reserveAttempts {
		err := run(reservation.Add)
		if !errors.Is(err, admission.ErrFull) {
			return err
		}
		if err := reservation.Await(ctx); err != nil {
			return err
		}
	}
	return admission.ErrFull
}

func (l *Limiter) stream(server any, s grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	account, relay := l.accountAndRelay(s.Context())
	if err := account.Admit(s.Context(), streamOverhead); err != nil {
		return err
	}
	defer account.Release(streamOverhead)

	messages := &chargedStream{ServerStream: s, account: account, relay: relay}
	defer func() {
		if messages.last != nil {
			messages.last.MarkLast()
		}
	}()

	return handle(server, messages)
}

// chargedStream is a stream whose messages are charged to an account.
type chargedStream struct {
	grpc.ServerStream
	account *admission.Account
	relay   *admission.Relay
	last    *outgoingMessage // the message sent last
}

// awaitRoom reserves memory for a message of a stream. It returns ErrSlowClient if there is no room within
// StreamReadTimeout, because the client does not read, or the context's error.
func awaitRoom(ctx context.Context, account *admission.Account, cost int64) error {
	err := account.Await(ctx, cost, StreamReadTimeout)
	if errors.Is(err, admission.ErrFull) {
		return admission.ErrSlowClient
	}
	return err
}

// RecvMsg reserves memory while it decodes a message that grows much. The handler charges what it keeps.
func (s *chargedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}

	message := m.(proto.Message)
	growth := deferredBytes(message)
	if growth == 0 {
		return nil
	}

	cost := int64(proto.Size(message)) + growth
	if err := s.account.Admit(s.Context(), cost); err != nil {
		return err
	}
	defer s.account.Release(cost)

	return decodeDeferred(message)
}

// SendMsg reserves memory before it encodes a message. If there is none within StreamReadTimeout, because the client
// does not read, the stream ends.
func (s *chargedStream) SendMsg(m any) error {
	out, ready := m.(*outgoingMessage) // from SendLarge, which has charged it
	if !ready {
		message := m.(proto.Message)
		size := proto.Size(message)
		cost := int64(copies(s.relay)*max(size, minBufferBytes) + messageOverhead)
		if err := awaitRoom(s.Context(), s.account, cost); err != nil {
			return err
		}
		out = &outgoingMessage{
			OutgoingResponse: admission.OutgoingResponse{Account: s.account, Bytes: cost},
			message:          message,
			size:             size,
		}
	}

	out.Relay = s.relay
	if err := s.ServerStream.SendMsg(out); err != nil {
		return err
	}

	s.last = out
	return nil
}

// SendLarge creates and sends a message of about the given number of bytes. It creates the message only when there is
// room for it and for its encoded form, because many clients may request large messages at the same time. It waits like
// SendMsg, and holds no memory while it waits. The error is admission.ErrSlowClient, or that of build, the stream or
// its context.
func (l *Limiter) SendLarge(s grpc.ServerStream, bytes int, build func() (proto.Message, error)) error {
	account := l.Account(s.Context())
	// Two copies of a very large message might never fit. The second copy is charged only up to half of what a
	// connection may reserve.
	cost := max(int64(bytes), min(2*int64(bytes), l.quota.MaxAccountBytes()/2)) + messageOverhead
	if err := awaitRoom(s.Context(), account, cost); err != nil {
		return err
	}

	message, err := build()
	if err != nil {
		account.Release(cost)
		return err
	}

	charged := admission.OutgoingResponse{Account: account, Bytes: cost}
	return s.SendMsg(&outgoingMessage{OutgoingResponse: charged, message: message, size: proto.Size(message)})
}

// outgoingMessage is a response that is being sent. It is the pool of its own buffers: gRPC returns each buffer to it
// after writing.
type outgoingMessage struct {
	mem.NopBufferPool // gRPC gets no buffers from it
	admission.OutgoingResponse
	message proto.Message
	size    int // of the encoded message
}

// Put implements mem.BufferPool. gRPC calls it when a buffer has been written.
func (m *outgoingMessage) Put(*[]byte) { m.Written() }

const (
	// minBufferBytes is the size of the smallest buffer that gRPC returns to its pool, in bytes.
	minBufferBytes = 1<<10 + 1
	// pieceBytes is how much of a response a client has to read within an admission.SweepInterval to stay connected.
	pieceBytes = 256 << 10
)

// codec is gRPC's codec for protocol buffers. It also encodes outgoing messages, and counts all bytes.
type codec struct {
	encoding.CodecV2
	traffic *traffic
}

// Unmarshal implements encoding.CodecV2.
func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	c.traffic.received.Add(uint64(data.Len()))
	return c.CodecV2.Unmarshal(data, v)
}

// Marshal implements encoding.CodecV2.
func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	out, ok := v.(*outgoingMessage)
	if !ok {
		return c.CodecV2.Marshal(v)
	}

	data, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(make([]byte, 0, max(out.size, minBufferBytes)),
		out.message)
	if err != nil {
		out.Account.Release(out.Bytes)
		return nil, fmt.Errorf("encode %T: %w", out.message, err)
	}

	c.traffic.sent.Add(uint64(len(data)))
	out.message = nil // it can be freed
	pieces := max(1, len(data)/pieceBytes)
	out.Send(pieces)
	all := make(mem.BufferSlice, pieces)
	for i := range pieces - 1 {
		piece := data[:pieceBytes:pieceBytes]
		data, all[i] = data[pieceBytes:], mem.NewBuffer(&piece, out)
	}

	all[pieces-1] = mem.NewBuffer(&data, out)
	return all, nil
}
