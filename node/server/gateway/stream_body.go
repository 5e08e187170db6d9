package gateway

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync/atomic"

	"raftsman.dev/node/server/admission"
)

// streamBody is the HTTP request body of a watch or keep-alive stream. It contains any number of requests, which may
// arrive over days, so the size limit and the memory charge apply to each request separately. A single goroutine reads
// the body and calls endRequest.
type streamBody struct {
	io.ReadCloser
	limit int64
	read  int64       // bytes read since the end of the previous request
	ended atomic.Bool // whether the client has sent the whole body
}

// Read implements io.Reader. The error is an *http.MaxBytesError if a request exceeds the limit.
func (b *streamBody) Read(p []byte) (int, error) {
	if b.read >= b.limit {
		return 0, &http.MaxBytesError{Limit: b.limit}
	}

	n, err := b.ReadCloser.Read(p[:min(int64(len(p)), b.limit-b.read)])
	b.read += int64(n)
	if errors.Is(err, io.EOF) {
		b.ended.Store(true)
	}
	return n, err
}

// endRequest resets the size limit, and waits until the service has received the most recently decoded request. The
// error is the context's.
func (b *streamBody) endRequest(ctx context.Context) error {
	b.read = 0
	return admission.HTTPCallOf(ctx).AwaitReceived(ctx)
}

// duplexWriter writes an HTTP/1.1 response while the request's streamBody may still be arriving.
type duplexWriter struct {
	http.ResponseWriter
	body *streamBody
}

func newDuplexWriter(w http.ResponseWriter, body *streamBody) duplexWriter {
	// Without full duplex, the first response would wait for the end of the body, and discard the requests in it.
	_ = http.NewResponseController(w).EnableFullDuplex() // always supported by the server's own writer
	return duplexWriter{w, body}
}

// Header implements http.ResponseWriter. A response that starts before the body has ended may also finish before the
// body does. In that case Header disables connection reuse, so that the rest of the body cannot be mistaken for a new
// request.
func (w duplexWriter) Header() http.Header {
	header := w.ResponseWriter.Header()
	if w.body.ended.Load() {
		header.Del("Connection")
	} else {
		header.Set("Connection", "close")
	}
	return header
}

// WriteHeader implements http.ResponseWriter. If this member cannot serve the stream, it also closes the connection, so
// that a load balancer can choose another member for the next attempt.
func (w duplexWriter) WriteHeader(status int) {
	if status == http.StatusServiceUnavailable {
		w.ResponseWriter.Header().Set("Connection", "close")
	}
	w.ResponseWriter.WriteHeader(status)
}

// Unwrap lets http.ResponseController reach the connection.
func (w duplexWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
