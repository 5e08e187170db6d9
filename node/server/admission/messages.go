package admission

import (
	"context"
	"encoding/binary"
	"io"
	"math"
	"net/http"
)

// A member limits the memory that requests use by "charging" it: reserving it in the Account of the client's
// connection, and releasing it later. An HTTPCall holds the charges of one HTTP request, which the JSON gateway
// forwards to the gRPC server in the same process. This file charges the individual messages of such a request, so that
// a long-lived stream holds memory only for the messages that its handler has not received yet.

const (
	// prefixBytes is the size of a gRPC message's prefix: a compression flag and the message length.
	prefixBytes = 5
	// bufferOverhead is the memory that gRPC's ServeHTTP needs to track one read from a request body, however short the
	// read is.
	bufferOverhead = 128
)

// ChargeMessages wraps a gRPC server's ServeHTTP method so that its read buffers are charged.
//
// ServeHTTP keeps a separate buffer for each read from the request body, so a message that arrives one byte at a time
// would take 45 times its size. gRPC's read-ahead limit does not prevent this, because it does not count the message
// that a handler is currently receiving. ChargeMessages therefore coalesces short reads, and charges each message to
// the HTTPCall until the handler has received it.
func ChargeMessages(server http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if httpCall := HTTPCallOf(r.Context()); httpCall != nil {
			r = r.WithContext(r.Context())
			r.Body = &messageBody{ReadCloser: r.Body, ctx: r.Context(), httpCall: httpCall}
		}
		server.ServeHTTP(w, r)
	})
}

// messageBody wraps a request body that consists of gRPC messages. Read fills the whole buffer unless the current
// message ends first, so each message causes at most one short read.
type messageBody struct {
	io.ReadCloser
	ctx      context.Context
	httpCall *HTTPCall
	left     int64 // unread bytes of the current message
}

// Read implements io.Reader. The buffer must hold at least prefixBytes. The error matches ErrFull if there is no memory
// for another message.
func (b *messageBody) Read(p []byte) (n int, err error) {
	if b.left == 0 {
		if n, err = io.ReadFull(b.ReadCloser, p[:prefixBytes]); err != nil {
			return n, err
		}
		if err := b.httpCall.charge(b.ctx, &b.httpCall.bufferBytes, bufferOverhead); err != nil {
			return 0, err
		}
		b.left = int64(binary.BigEndian.Uint32(p[1:]))
	}

	rest := p[n:]
	read, err := io.ReadFull(b.ReadCloser, rest[:min(int64(len(rest)), b.left)])
	b.left -= int64(read)
	return n + read, err
}

// ForwardMessage reads one WebSocket message and passes it to send, which must forward it as one message on the call's
// gRPC stream. ForwardMessage returns only when the stream's handler has received the message, because gRPC would
// otherwise buffer an unlimited number of messages.
//
// The message is charged like a request body, but only until ForwardMessage returns, so a WebSocket can stay open
// indefinitely. The error matches ErrFull, or comes from message, send or the context.
func (r *HTTPCall) ForwardMessage(ctx context.Context, message io.Reader, send func([]byte) error) error {
	defer r.releasePart(&r.bodyBytes, math.MaxInt64)

	content, err := io.ReadAll(&body{ReadCloser: io.NopCloser(message), ctx: ctx, httpCall: r})
	if err != nil {
		return err
	}
	if err := send(content); err != nil {
		return err
	}
	return r.AwaitReceived(ctx)
}

// AwaitReceived waits until the stream's handler has received the most recently read message, which the handler signals
// with NoteReceived. The memory that was charged for that message is not released, because the JSON decoder keeps its
// buffer. Instead, resetting messageBytes lets the next message in the body use that memory without a new charge.
// AwaitReceived returns the context's error if ctx ends first, and does nothing if r is nil.
func (r *HTTPCall) AwaitReceived(ctx context.Context) error {
	if r == nil {
		return nil
	}

	select {
	case <-r.received:
		r.messageBytes = 0
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// NoteReceived records that the stream's handler has received a message. It does nothing if r is nil.
func (r *HTTPCall) NoteReceived() {
	if r == nil {
		return
	}

	r.releasePart(&r.bufferBytes, bufferOverhead)
	select {
	case r.received <- struct{}{}:
	default: // a native gRPC request never calls AwaitReceived
	}
}

// releasePart releases up to the given number of bytes of one kind of charge. part points to the counter for that kind,
// r.bodyBytes or r.bufferBytes. Once the call has ended, everything has already been released.
func (r *HTTPCall) releasePart(part *int64, bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.ended {
		bytes = min(bytes, *part)
		r.Account.Release(bytes)
		*part -= bytes
	}
}
