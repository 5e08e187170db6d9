package objectstore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"raftsman.dev/node/backup/objectstore"
)

// These tests check that Get resumes interrupted downloads. forS3AndAzure (s3_faults_test.go) runs each test with both
// kinds of store, against a fake server. serve responds with an object and its ETag, and reject responds with an error.

// shortBody is a ResponseWriter that cuts off the response after left bytes.
type shortBody struct {
	http.ResponseWriter
	left int
	// noLength omits Content-Length, so that the cut looks like a regular end.
	noLength bool
}

func (b *shortBody) WriteHeader(status int) {
	if b.noLength {
		b.Header().Del("Content-Length")
	}
	b.ResponseWriter.WriteHeader(status)
}

func (b *shortBody) Write(p []byte) (int, error) {
	n, err := b.ResponseWriter.Write(p[:min(len(p), b.left)])
	b.left -= n
	_ = http.NewResponseController(b.ResponseWriter).Flush() // the client may be gone
	return n, err
}

func download(ctx context.Context, store objectstore.Store) ([]byte, error) {
	object, err := store.Get(ctx, "name")
	if err != nil {
		return nil, err
	}
	defer object.Close()
	return io.ReadAll(object)
}

// A download resumes as long as it makes progress, even if it needs more than MaxResumes requests in total.
func TestDownloadContinues(t *testing.T) { forS3AndAzure(t, testDownloadContinues) }

func testDownloadContinues(t *testing.T, open fakeOpener) {
	t.Parallel()
	const chunk = 1000
	content := randomBytes(3 * objectstore.MaxResumes * chunk)

	// Each handler receives the number of the request, starting at 1. Most of them send only one chunk per request.
	for name, handle := range map[string]func(w http.ResponseWriter, r *http.Request, number int){
		"cut": func(w http.ResponseWriter, r *http.Request, _ int) {
			serve(&shortBody{ResponseWriter: w, left: chunk}, r, "1", content)
		},
		"cut without a length": func(w http.ResponseWriter, r *http.Request, _ int) {
			serve(&shortBody{ResponseWriter: w, left: chunk, noLength: r.Method == http.MethodGet}, r, "1", content)
		},
		"complete without a length": func(w http.ResponseWriter, r *http.Request, number int) {
			serve(&shortBody{ResponseWriter: w, left: len(content), noLength: number == 1}, r, "1", content)
		},
		"range ignored": func(w http.ResponseWriter, r *http.Request, number int) {
			r.Header.Del("Range")
			serve(&shortBody{ResponseWriter: w, left: number * chunk}, r, "1", content)
		},
		"wrong range once": func(w http.ResponseWriter, r *http.Request, number int) {
			if number == 2 {
				r.Header.Set("Range", "bytes=1-")
			}
			serve(&shortBody{ResponseWriter: w, left: chunk}, r, "1", content)
		},
		"server fails for a while": func(w http.ResponseWriter, r *http.Request, number int) {
			if number > 1 && number < 7 {
				reject(w, http.StatusServiceUnavailable, "SlowDown")
				return
			}
			serve(&shortBody{ResponseWriter: w, left: chunk}, r, "1", content)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var requests atomic.Int64
			store := open(t, func(w http.ResponseWriter, r *http.Request) { handle(w, r, int(requests.Add(1))) })

			if got, err := download(t.Context(), store); err != nil || !bytes.Equal(got, content) {
				t.Errorf("download = %d bytes, %v, want the original %d bytes", len(got), err, len(content))
			}
		})
	}
}

// A download resumes if the server stops sending, but keeps the connection open.
func TestDownloadContinuesAfterAStall(t *testing.T) {
	forS3AndAzure(t, testDownloadContinuesAfterAStall)
}

func testDownloadContinuesAfterAStall(t *testing.T, open fakeOpener) {
	t.Parallel()
	store := open(t, func(w http.ResponseWriter, r *http.Request) {
		serve(&shortBody{ResponseWriter: w, left: 4}, r, "1", []byte("content"))
		<-r.Context().Done()
	})
	objectstore.ShortenWaits(store, 500*time.Millisecond)

	if got, err := download(t.Context(), store); err != nil || string(got) != "content" {
		t.Errorf("download = %q, %v, want %q", got, err, "content")
	}
}

// A download without progress eventually fails, with an error that cannot be mistaken for a truncated object.
func TestDownloadGivesUp(t *testing.T) { forS3AndAzure(t, testDownloadGivesUp) }

func testDownloadGivesUp(t *testing.T, open fakeOpener) {
	t.Parallel()
	var requests atomic.Int64
	store := open(t, func(w http.ResponseWriter, r *http.Request) {
		body := &shortBody{ResponseWriter: w}
		if requests.Add(1) == 1 {
			body.left = 3
		}
		serve(body, r, "1", []byte("content"))
	})

	_, err := download(t.Context(), store)
	wantError(t, err, store.String()+"/name: the download stops after 3 bytes")
	if errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("error = %v, want it not to wrap ErrUnexpectedEOF", err)
	}
	if got, want := requests.Load(), int64(1+objectstore.MaxResumes); got != want {
		t.Errorf("the server received %d requests, want %d", got, want)
	}
}

// Canceling the context ends the retries of a download.
func TestDownloadEndsWithItsContext(t *testing.T) { forS3AndAzure(t, testDownloadEndsWithItsContext) }

func testDownloadEndsWithItsContext(t *testing.T, open fakeOpener) {
	t.Parallel()
	store := open(t, func(w http.ResponseWriter, r *http.Request) {
		serve(&shortBody{ResponseWriter: w}, r, "1", []byte("content"))
	})
	ctx, cancel := context.WithCancel(t.Context())
	object, err := store.Get(ctx, "name")
	noError(t, err)
	defer object.Close()
	cancel()
	if content, err := io.ReadAll(object); !errors.Is(err, context.Canceled) {
		t.Fatalf("ReadAll after cancel = %q, %v, want context.Canceled", content, err)
	}
}

// A resumed download must not combine two versions of an object. The server has a new version for every request.
func TestDownloadDetectsAReplacedObject(t *testing.T) {
	forS3AndAzure(t, testDownloadDetectsAReplacedObject)
}

func testDownloadDetectsAReplacedObject(t *testing.T, open fakeOpener) {
	t.Parallel()
	for _, ignoresCondition := range []bool{false, true} {
		var requests atomic.Int64
		store := open(t, func(w http.ResponseWriter, r *http.Request) {
			if ignoresCondition {
				r.Header.Del("If-Match")
			}
			version := fmt.Sprint(requests.Add(1))
			serve(&shortBody{ResponseWriter: w, left: 5}, r, version, []byte("content "+version))
		})

		_, err := download(t.Context(), store)
		wantError(t, err, "was replaced during the download")
	}
}

// Later downloads reuse the connections of earlier downloads. The server holds the requests of each round until all of
// them have arrived, so every round needs the same number of connections.
func TestDownloadsReuseConnections(t *testing.T) { forS3AndAzure(t, testDownloadsReuseConnections) }

func testDownloadsReuseConnections(t *testing.T, open fakeOpener) {
	t.Parallel()
	const parallel = 20
	var arrived sync.WaitGroup
	var clients sync.Map
	var connections atomic.Int64
	store := open(t, func(w http.ResponseWriter, r *http.Request) {
		if _, known := clients.LoadOrStore(r.RemoteAddr, true); !known {
			connections.Add(1)
		}
		arrived.Done()
		arrived.Wait()
		serve(w, r, "1", []byte("content"))
	})

	for range 5 {
		arrived.Add(parallel)
		var downloads sync.WaitGroup
		for range parallel {
			downloads.Go(func() {
				if _, err := download(t.Context(), store); err != nil {
					t.Error(err)
				}
			})
		}
		downloads.Wait()
	}
	if connections.Load() != parallel {
		t.Errorf("the client opened %d connections, want %d", connections.Load(), parallel)
	}
}
