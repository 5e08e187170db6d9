package admission

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// bodyCopies is how many times the bytes of a request's body are charged: a decoder's buffer grows by doubling,
// and the decoded request is encoded for the gRPC server.
const bodyCopies = 4

// Estimates for the memory of a decoded request, in addition to its encoded size.
const (
	// MessageBytes is charged for each message in a request.
	MessageBytes = 192
	// ElementBytes is charged for each string or number in a list.
	ElementBytes = 32
	// HeaderFieldBytes is charged for each field of an HTTP header.
	HeaderFieldBytes = 128
	// jsonListBytes is the JSON decoder's stack for a list, which may nest another transaction.
	jsonListBytes = 4 << 10
)

// httpOverhead is the memory of an HTTP request without its headers and body: its goroutines and buffers, and a page of
// metrics.
const httpOverhead = 56 << 10

// accountKey and httpCallKey are the context's keys for an *Account and an *HTTPCall.
type (
	accountKey  struct{}
	httpCallKey struct{}
)

// HTTPCall is an HTTP request that passes responses on to its client in another format.
type HTTPCall struct {
	Account  *Account      // of the request's connection
	received chan struct{} // see NoteReceived
	refused  atomic.Bool
	slot     *Slot // only the handler's goroutine uses it

	messageBytes int64 // the cost of the body since AwaitReceived; only the goroutine that reads the body uses it

	mu          sync.Mutex
	unsent      []int64 // the charges of the responses that are not written yet
	bodyBytes   int64   // bytes charged for the request's body
	bufferBytes int64   // see ChargeMessages
	ended       bool
}

// ConnContext adds the connection's account to the context of its requests, which ends if the controller closes the
// connection. Use it as ConnContext of an http.Server without a BaseContext, which would keep every such context.
func ConnContext(ctx context.Context, c net.Conn) context.Context {
	account := AccountOf(c.RemoteAddr())
	ctx, cancel := context.WithCancel(ctx)
	account.SetStreams(Streams{Cancel: cancel})
	return context.WithValue(ctx, accountKey{}, account)
}

// Handler charges each request and the part of its body that h reads, and makes it an HTTPCall. The server needs
// ConnContext and a listener of Controller.Listener.
func Handler(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		httpCall := &HTTPCall{Account: r.Context().Value(accountKey{}).(*Account), received: make(chan struct{}, 1)}

		cost := requestCost(r)
		if httpCall.Account.Reserve(cost) != nil {
			rejectRequest(w)
			return
		}
		defer httpCall.Account.Release(cost)
		defer httpCall.release()

		httpCall.slot = httpCall.Account.MessageSlot(r.Context())
		defer httpCall.slot.Release()
		httpCall.Account.passProcessors() // a page of metrics takes milliseconds

		r = r.WithContext(context.WithValue(r.Context(), httpCallKey{}, httpCall))
		r.Body = &body{ReadCloser: r.Body, ctx: r.Context(), httpCall: httpCall}
		h.ServeHTTP(w, r)
	})
}

func requestCost(r *http.Request) int64 {
	cost := httpOverhead + len(r.RequestURI)
	for key, values := range r.Header {
		for _, value := range values {
			cost += len(key) + len(value) + HeaderFieldBytes
		}
	}
	return int64(cost)
}

// rejectRequest responds as the JSON gateway does when the memory is used up. The response is not charged, so its
// deadline is short.
func rejectRequest(w http.ResponseWriter) {
	// It fails only on a closed connection.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(RequestTimeout))
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Connection", "close") // otherwise the server waits for the rest of the body
	w.WriteHeader(http.StatusTooManyRequests)
	_, _ = io.WriteString(w, `{"code":8,"message":"etcdserver: too many requests"}`)
}

// HTTPCallOf returns the HTTP request for which a call is made, nil if there is none.
func HTTPCallOf(ctx context.Context) *HTTPCall {
	httpCall, _ := ctx.Value(httpCallKey{}).(*HTTPCall)
	return httpCall
}

// AddUnsent takes over the charge of a response, until NoteWritten or the end of the request.
func (r *HTTPCall) AddUnsent(bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		r.Account.Release(bytes)
		return
	}
	r.unsent = append(r.unsent, bytes)
}

// BeginEncoding waits for a slot in which a large response is converted. EndEncoding must precede the next write. Both
// do nothing for a nil call.
func (r *HTTPCall) BeginEncoding(bytes int) {
	if r != nil && bytes > LargeMessageBytes {
		_ = r.slot.Step() // the request was executed, so its response is sent in any case
	}
}

// EndEncoding releases the slot of BeginEncoding.
func (r *HTTPCall) EndEncoding() {
	if r != nil {
		r.slot.Release()
	}
}

// NoteWritten records that a response of a stream was written to the client. It does nothing for a nil call.
func (r *HTTPCall) NoteWritten() {
	if r == nil {
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.unsent) > 0 {
		r.Account.Release(r.unsent[0])
		r.unsent = r.unsent[1:]
	}
}

// Refused reports whether there was no room for a part of the request. It is false for a nil call.
func (r *HTTPCall) Refused() bool { return r != nil && r.refused.Load() }

// charge charges more bytes, and adds them to one of the call's counts. It waits for room.
func (r *HTTPCall) charge(ctx context.Context, part *int64, bytes int64) error {
	if err := r.Account.AwaitRequest(ctx, bytes); err != nil {
		r.refused.Store(errors.Is(err, ErrFull))
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		r.Account.Release(bytes)
		return http.ErrBodyReadAfterClose
	}
	*part += bytes
	return nil
}

func (r *HTTPCall) release() {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.Account.Release(r.bodyBytes + r.bufferBytes)
	for _, bytes := range r.unsent {
		r.Account.Release(bytes)
	}
	r.unsent = nil
	r.ended = true
}

// body is a request's body that is charged until the request ends: all of it, or the largest message of a stream.
type body struct {
	io.ReadCloser
	ctx      context.Context
	httpCall *HTTPCall
	charged  int64
	hasList  bool // in the bytes read so far
}

// decodedGrowth estimates by how much the next bytes grow when they are decoded as JSON. Counting characters is enough,
// because keys and values are in base64. A request without a list has only a few messages, so streams of lease renewals
// add nothing.
func (b *body) decodedGrowth(p []byte) int64 {
	count := func(c byte) int64 { return int64(bytes.Count(p, []byte{c})) }
	lists := count('[')
	if b.hasList = b.hasList || lists > 0; !b.hasList {
		return 0
	}
	return lists*jsonListBytes + count('{')*MessageBytes + count(',')*ElementBytes
}

// Read implements io.Reader. The error is ErrFull if there is no room.
func (b *body) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.httpCall.messageBytes += bodyCopies*int64(n) + b.decodedGrowth(p[:n])

	if cost := b.httpCall.messageBytes - b.charged; cost > 0 {
		if full := b.httpCall.charge(b.ctx, &b.httpCall.bodyBytes, cost); full != nil {
			return 0, full
		}
		b.charged += cost
	}
	return n, err
}
