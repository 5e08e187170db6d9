package gateway

import (
	"cmp"
	"errors"
	"io"
	"math"
	"net/http"
	"slices"
	"time"

	"raftsman.dev/node/server/admission"
)

// This file limits the size and the duration of HTTP requests, so that a slow client cannot hold the member's memory
// indefinitely. The server's own timeouts cannot do that, because a watch may legitimately stay open for days.

const watchPath = "/v3/watch"

// streamingPaths lists the paths whose request bodies may continue while the response is being sent.
var streamingPaths = []string{watchPath, "/v3/lease/keepalive"}

// withLimits wraps h with limits on the request size, the time to send the request, and the time for which the client
// may leave the response unread.
func withLimits(o Options, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if slices.Contains(streamingPaths, r.URL.Path) {
			body := &streamBody{ReadCloser: r.Body, limit: o.MaxRequestBytes}
			r.Body = body
			if r.ProtoMajor == 1 {
				w = newDuplexWriter(w, body)
			}
		} else {
			controller := http.NewResponseController(w)
			if err := controller.SetReadDeadline(time.Now().Add(o.ReadTimeout)); err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
				return
			}
			r.Body = http.MaxBytesReader(w, &deadlineBody{r.Body, controller}, o.MaxRequestBytes)
		}

		h.ServeHTTP(newDeadlineWriter(w, r, o.WriteTimeout), r)
	})
}

// deadlineBody is a request body with a read deadline. It clears the deadline at the end of the body, because the
// server keeps reading from the connection to detect a disconnect.
type deadlineBody struct {
	io.ReadCloser
	control *http.ResponseController
}

func (b *deadlineBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if errors.Is(err, io.EOF) {
		err = cmp.Or(b.control.SetReadDeadline(time.Time{}), err)
	}
	return n, err
}

// deadlineWriter is a response writer that fails if the client takes longer than timeout to read progressBytes. It also
// releases what admission control holds for a response: the processor slot before the response is written, and the
// memory afterwards.
type deadlineWriter struct {
	http.ResponseWriter
	timeout  time.Duration
	httpCall *admission.HTTPCall
	isHTTP2  bool
	written  bool // whether anything was written since the last Flush, which ends a stream message
}

func newDeadlineWriter(w http.ResponseWriter, r *http.Request, timeout time.Duration) *deadlineWriter {
	return &deadlineWriter{
		ResponseWriter: w,
		timeout:        timeout,
		httpCall:       admission.HTTPCallOf(r.Context()),
		isHTTP2:        r.ProtoMajor == 2,
	}
}

func (w *deadlineWriter) Write(b []byte) (written int, err error) {
	// The response is now fully encoded. Give back the processor slot that call.RecvMsg took for the conversion to
	// JSON, because the write below may block on a slow client.
	w.httpCall.EndEncoding()
	w.written = true

	// In HTTP/1.1 each write becomes a chunk, and clients such as etcd3gw parse each chunk as a message. The message
	// must therefore be written in one piece, and the underlying connection (a progressConn) renews the deadline as the
	// bytes go out. HTTP/2 has no chunks but has a deadline per stream, so there the write is split and the deadline is
	// renewed here.
	partBytes := math.MaxInt
	if w.isHTTP2 {
		partBytes = progressBytes
	}

	for part := range slices.Chunk(b, partBytes) {
		if err := http.NewResponseController(w.ResponseWriter).SetWriteDeadline(time.Now().Add(w.timeout)); err != nil {
			return written, err
		}

		n, err := w.ResponseWriter.Write(part)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// Flush implements http.Flusher. It clears the write deadline afterwards, because in HTTP/2 an expired deadline would
// end even an idle stream.
func (w *deadlineWriter) Flush() {
	// These calls fail only if the client has gone, which the next write reports.
	controller := http.NewResponseController(w.ResponseWriter)
	_ = controller.Flush()
	_ = controller.SetWriteDeadline(time.Time{})

	if w.written {
		w.httpCall.NoteWritten()
	}
	w.written = false
}

// Unwrap lets http.ResponseController reach the connection.
func (w *deadlineWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
