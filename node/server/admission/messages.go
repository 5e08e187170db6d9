package admission

import (
	"context"
	"encoding/binary"
	"io"
	"math"
	"net/http"
)

const (
	// prefixBytes is the length of the prefix of a gRPC message: a flag, and the message's length.
	prefixBytes = 5
	// bufferOverhead is the memory with which gRPC's ServeHTTP keeps track of one read of a body, however short.
	bufferOverhead = 128
)

// ChargeMessages wraps the ServeHTTP of a gRPC server, which keeps a separate buffer for each read of a body. A
// message that arrives one byte at a time would therefore take 45 times its size. gRPC's limit on reading ahead does
// not prevent this, because it does not count the message that a handler is receiving.
//
// ChargeMessages joins short reads, and charges each message of an HTTPCall until the handler has received it.
func ChargeMessages(server http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if httpCall := HTTPCallOf(r.Context()); httpCall != nil {
			r = r.WithContext(r.Context())
			r.Body = &messageBody{ReadCloser: r.Body, ctx: r.Context(), httpCall: httpCall}
		}
		server.ServeHTTP(w, r)
	})
}

// messageBody is a body of gRPC messages. A read fills its buffer unless the message ends, so each message causes at
// most one short read.
type messageBody struct {
	io.ReadCloser
	ctx      context.Context
	httpCall *HTTPCall
	left     int64 // bytes of the current message that are not read yet
}

// Read implements io.Reader for buffers of at least prefixBytes. The error is ErrFull if there is no room.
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

// ForwardMessage reads one message of a WebSocket, and passes it to send, which makes it one message of the call's
// gRPC stream. It returns when the stream's handler has received that: gRPC would buffer any number of them.
//
// The message is charged like a request's body, but only until then, so a WebSocket may stay open for any time. The
// error is ErrFull, or comes from message, send or the context.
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

// AwaitReceived waits until the stream's handler has received the message that was read last. The next message of the
// body then reuses its charge, which is not released because a decoder keeps its buffer. The error is the context's.
// It does nothing for a nil call.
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

// NoteReceived records that the handler of the call's stream has received a message. It does nothing for a nil call.
func (r *HTTPCall) NoteReceived() {
	if r == nil {
		return
	}

	r.releasePart(&r.bufferBytes, bufferOverhead)
	select {
	case r.received <- struct{}{}:
	default: // the request is gRPC, and does not use AwaitReceived
	}
}

// releasePart undoes charge for at most that many bytes.
func (r *HTTPCall) releasePart(part *int64, bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.ended {
		bytes = min(bytes, *part)
		r.Account.Release(bytes)
		*part -= bytes
	}
}
