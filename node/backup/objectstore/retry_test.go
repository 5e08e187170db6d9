package objectstore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"raftsman.dev/node/backup/objectstore"
)

// acceptUpload responds to every request of an S3 or Azure upload to a new name, and to a download of "name".
func acceptUpload(w http.ResponseWriter, r *http.Request) {
	isAzure := r.Header.Get("X-Ms-Version") != ""
	switch {
	case r.URL.Query().Has("uploads"):
		fmt.Fprint(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
	case r.Method == http.MethodPost:
		fmt.Fprint(w, "<CompleteMultipartUploadResult><Bucket>bucket</Bucket></CompleteMultipartUploadResult>")
	case r.Method == http.MethodPut && isAzure:
		w.WriteHeader(http.StatusCreated)
	case r.Method == http.MethodPut:
		w.Header().Set("ETag", `"1"`)
	case strings.HasSuffix(r.URL.Path, "/name"):
		serve(w, r, "1", []byte("content"))
	default:
		reject(w, http.StatusNotFound, "NoSuchKey")
	}
}

// putLarge uploads an object of two parts.
func putLarge(ctx context.Context, store objectstore.Store) error {
	return store.Put(ctx, "large", bytes.NewReader(make([]byte, partBytes+1)), partBytes+1)
}

// outages fails each distinct request more often than the client libraries send it. It checks that every attempt has
// the whole body.
type outages struct {
	t        *testing.T
	affects  func(r *http.Request) bool
	fail     func(w http.ResponseWriter)
	mu       sync.Mutex
	attempts map[string]int
}

func (o *outages) handle(w http.ResponseWriter, r *http.Request) {
	if n, err := io.Copy(io.Discard, r.Body); err != nil {
		o.t.Errorf("%s %s: the body ends after %d bytes: %v", r.Method, r.URL.Path, n, err)
	}

	o.mu.Lock()
	request := r.Method + " " + r.URL.String()
	o.attempts[request]++
	attempt := o.attempts[request]
	o.mu.Unlock()

	if o.affects(r) && attempt <= objectstore.MaxAttempts+1 {
		o.fail(w)
		return
	}
	acceptUpload(w, r)
}

// A server that is busy for a while fails no backup and no restore, whichever of their transfers it hits.
func TestTransfersOutlastABusyServer(t *testing.T) { forS3AndAzure(t, testTransfersOutlastABusyServer) }

func testTransfersOutlastABusyServer(t *testing.T, open fakeOpener) {
	t.Parallel()
	server := &outages{
		t:        t,
		affects:  func(*http.Request) bool { return true },
		fail:     func(w http.ResponseWriter) { reject(w, http.StatusServiceUnavailable, "SlowDown") },
		attempts: map[string]int{},
	}
	store := open(t, server.handle)

	noError(t, putLarge(t.Context(), store))
	noError(t, store.Put(t.Context(), "small", strings.NewReader("v"), 1))
	put(t, store, "manifest", "v")
	_, err := download(t.Context(), store)
	noError(t, err)
}

// The other tests count attempts. This one uses the real pauses, which must add up to more than a short outage.
func TestUploadOutlastsTwoBusySeconds(t *testing.T) {
	t.Parallel()
	firstRequest := sync.OnceValue(time.Now)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if time.Since(firstRequest()) < 2*time.Second {
			reject(w, http.StatusServiceUnavailable, "SlowDown")
			return
		}
		acceptUpload(w, r)
	}))
	defer server.Close()

	credentials := writeCredentials(t, t.TempDir(), accessKey, secretKey)
	store := open(t, "s3://bucket?region=r&endpoint="+server.URL+"&credentials="+credentials)
	noError(t, store.Put(t.Context(), "small", strings.NewReader("v"), 1))
}

// Once an upload has begun, it also survives broken connections, as during a server restart.
func TestUploadOutlastsARestart(t *testing.T) { forS3AndAzure(t, testUploadOutlastsARestart) }

func testUploadOutlastsARestart(t *testing.T, open fakeOpener) {
	t.Parallel()
	var requests atomic.Int64
	server := &outages{
		t:        t,
		affects:  func(*http.Request) bool { return requests.Add(1) > 1 },
		fail:     func(http.ResponseWriter) { panic(http.ErrAbortHandler) },
		attempts: map[string]int{},
	}
	noError(t, putLarge(t.Context(), open(t, server.handle)))
}

// The retries are bounded. A rejection, a full bucket, and a server that has never responded are
// reported without them.
func TestUploadGivesUp(t *testing.T) { forS3AndAzure(t, testUploadGivesUp) }

func testUploadGivesUp(t *testing.T, open fakeOpener) {
	t.Parallel()
	for name, test := range map[string]struct {
		// accepted is the number of writes that succeed.
		accepted int64
		// status and code are the response to all later writes. If status is 0, the server closes the connection.
		status     int
		code       string
		wantWrites int64
		wantAdvice string
	}{
		"busy": {
			status:     http.StatusServiceUnavailable,
			code:       "ServerBusy",
			wantWrites: objectstore.MaxResumes * objectstore.MaxAttempts,
			wantAdvice: "try again",
		},
		"full": {
			accepted:   1,
			status:     http.StatusInsufficientStorage,
			code:       "Full",
			wantWrites: 2,
			wantAdvice: "Full",
		},
		"rejected": {
			accepted:   1,
			status:     http.StatusForbidden,
			code:       "Denied",
			wantWrites: 2,
			wantAdvice: "Denied",
		},
		"unreachable": {wantWrites: objectstore.MaxAttempts, wantAdvice: "and reachable"},
	} {
		var writes atomic.Int64
		store := open(t, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			isWrite := r.Method == http.MethodPut || r.Method == http.MethodPost
			switch {
			case isWrite && writes.Add(1) <= test.accepted:
				acceptUpload(w, r)
			case test.status == 0:
				panic(http.ErrAbortHandler)
			default:
				reject(w, test.status, test.code)
			}
		})

		wantError(t, putLarge(t.Context(), store), test.wantAdvice)
		if got := writes.Load(); got != test.wantWrites {
			t.Errorf("%s: the server received %d writes, want %d", name, got, test.wantWrites)
		}
	}
}

// Canceling the context ends the retries of an upload.
func TestUploadEndsWithItsContext(t *testing.T) { forS3AndAzure(t, testUploadEndsWithItsContext) }

func testUploadEndsWithItsContext(t *testing.T, open fakeOpener) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var requests atomic.Int64
	store := open(t, func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) > objectstore.MaxAttempts {
			cancel()
		}
		reject(w, http.StatusServiceUnavailable, "SlowDown")
	})

	if err := store.Put(ctx, "small", strings.NewReader("v"), 1); !errors.Is(err, context.Canceled) {
		t.Errorf("Put error = %v, want context.Canceled", err)
	}
}
