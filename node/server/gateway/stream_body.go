package gateway

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync/atomic"

	"raftsman.dev/node/server/admission"
)

// streamBody is the body of a watch or of lease renewals: any number of requests, which may arrive over days. So the
// limit and the charge for memory apply to each request. One goroutine reads it and calls endRequest.
type streamBody struct {
	io.ReadCloser
	limit int64
	read  int64       // bytes since the last request
	ended atomic.Bool // the client has sent all of it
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

// endRequest waits until the service has received the request that was decoded last. The error is the context's.
func (b *streamBody) endRequest(ctx context.Context) error {
	b.read = 0
	return admission.HTTPCallOf(ctx).AwaitReceived(ctx)
}

// duplexWriter responds over HTTP/1.1 while a streamBody may still arrive.
type duplexWriter struct {
	http.ResponseWriter
	body *streamBody
}

func newDuplexWriter(w http.ResponseWriter, body *streamBody) duplexWriter {
	// Otherwise the first response would wait for the end of the body, and discard the requests in it.
	_ = http.NewResponseController(w).EnableFullDuplex() // the server's own writer supports it
	return duplexWriter{w, body}
}

// Header implements http.ResponseWriter. A response that begins before the end of the body may also end before it. The
// connection is then not reused, so that the rest of the body cannot be taken for a new request.
func (w duplexWriter) Header() http.Header {
	header := w.ResponseWriter.Header()
	if w.body.ended.Load() {
		header.Del("Connection")
	} else {
		header.Set("Connection", "close")
	}
	return header
}

// WriteHeader implements http.ResponseWriter. A stream that this member cannot serve ends with its connection, so that
// a load balancer can choose another member for the next attempt.
func (w duplexWriter) WriteHeader(status int) {
	if status == http.StatusServiceUnavailable {
		w.ResponseWriter.Header().Set("Connection", "close")
	}
	w.ResponseWriter.WriteHeader(status)
}

// Unwrap lets http.ResponseController reach the connection.
func (w duplexWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
