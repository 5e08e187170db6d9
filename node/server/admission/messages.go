package admission

import (
	"context"
	"io"
)

// ForwardMessage reads one message of a WebSocket, and passes it to send, which makes it one message of the relay's
// gRPC stream. It returns when the stream's handler has received that: gRPC would buffer any number of them.
//
// The message is charged like a request's body, but only until then, so a WebSocket may stay open for any time. The
// error is ErrFull, or that of message, send or the context.
func (r *Relay) ForwardMessage(ctx context.Context, message io.Reader, send func([]byte) error) error {
	defer r.releaseBody()

	content, err := io.ReadAll(&body{ReadCloser: io.NopCloser(message), ctx: ctx, relay: r})
	if err != nil {
		return err
	}
	if err := send(content); err != nil {
		return err
	}

	select {
	case <-r.received:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// NoteReceived records that the handler of the relay's stream has received a message. It does nothing for a nil relay.
func (r *Relay) NoteReceived() {
	if r == nil {
		return
	}

	select {
	case r.received <- struct{}{}:
	default: // the request is no WebSocket
	}
}

func (r *Relay) releaseBody() {
	r.Account.quota.mu.Lock()
	defer r.Account.quota.mu.Unlock()
	if !r.ended {
		r.Account.addLocked(-r.bodyBytes)
		r.bodyBytes = 0
	}
}
