package objectstore_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
)

// encryptionRecorder simulates an empty bucket that rejects conditional writes. It records each request as "KIND
// ALGORITHM/KEY-ID", using the server-side encryption headers.
type encryptionRecorder struct {
	mu       sync.Mutex
	requests []string
}

func (s *encryptionRecorder) handle(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body) // the content does not matter
	s.mu.Lock()
	defer s.mu.Unlock()

	kind := "put"
	query := r.URL.Query()
	switch {
	case r.Method == http.MethodGet:
		kind = "get"
		reject(w, http.StatusNotFound, "NoSuchKey")
	case r.Header.Get("If-None-Match") != "":
		kind = "conditional"
		reject(w, http.StatusNotImplemented, "NotImplemented")
	case query.Has("uploads"):
		kind = "begin"
		fmt.Fprint(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
	case query.Has("partNumber"):
		kind = "part"
	case query.Has("uploadId"):
		kind = "complete"
		fmt.Fprint(w, "<CompleteMultipartUploadResult><Bucket>bucket</Bucket></CompleteMultipartUploadResult>")
	}

	const header = "X-Amz-Server-Side-Encryption"
	s.requests = append(s.requests, kind+" "+r.Header.Get(header)+"/"+r.Header.Get(header+"-Aws-Kms-Key-Id"))
}

// Exactly the requests that create an object have the encryption headers. Amazon S3 rejects these headers in other
// requests.
func TestEncryptionHeaders(t *testing.T) {
	const arn = "arn:aws:kms:r:1:key/a"
	for headers, parameters := range map[string]url.Values{
		"/":              nil,
		"AES256/":        {"sse": {"AES256"}},
		"aws:kms/":       {"sse": {"aws:kms"}},
		"aws:kms/" + arn: {"sse": {"aws:kms"}, "kmsKeyID": {arn}},
	} {
		server := &encryptionRecorder{}
		store := openFakeWith(t, parameters, server.handle)
		noError(t, store.Put(t.Context(), "small", strings.NewReader("v"), 1))
		noError(t, store.PutIfAbsent(t.Context(), "manifest", []byte("content")))
		large := make([]byte, 8<<20)
		noError(t, store.Put(t.Context(), "large", bytes.NewReader(large), int64(len(large))))

		want := []string{
			// Put of a small object
			"put " + headers,
			// PutIfAbsent, which repeats the write without the condition
			"get /", "conditional " + headers, "put " + headers,
			// Put of an object that is large enough for a multipart upload
			"begin " + headers, "part /", "complete /",
		}
		if !slices.Equal(server.requests, want) {
			t.Errorf("requests = %q, want %q", server.requests, want)
		}
	}
}

// A part upload is denied for a reason unrelated to encryption, and the retry with encryption headers is rejected
// because of those headers. The error must report the original denial.
func TestDeniedPartReportsTheDenial(t *testing.T) {
	server := &encryptionRecorder{}
	store := openFakeWith(t, url.Values{"sse": {"aws:kms"}}, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // an early response would break the connection
		switch {
		case !r.URL.Query().Has("partNumber"):
			server.handle(w, r)
		case r.Header.Get("X-Amz-Server-Side-Encryption") == "":
			reject(w, http.StatusForbidden, "AccessDenied")
		default:
			reject(w, http.StatusBadRequest, "InvalidArgument")
		}
	})

	large := make([]byte, 8<<20)
	wantError(t, store.Put(t.Context(), "large", bytes.NewReader(large), int64(len(large))), "may use its KMS key")
}

// A bucket policy that requires encryption produces a plain AccessDenied, so the advice for a denied upload mentions
// encryption. The advice for a denied download does not.
func TestDeniedUploadMentionsEncryption(t *testing.T) {
	deny := func(w http.ResponseWriter, _ *http.Request) { reject(w, http.StatusForbidden, "AccessDenied") }
	plain := openFake(t, deny)
	wantError(t, plain.Put(t.Context(), "name", strings.NewReader("v"), 1), "set serverSideEncryption")
	wantError(t, plain.PutIfAbsent(t.Context(), "name", nil), "set serverSideEncryption")

	encrypting := openFakeWith(t, url.Values{"sse": {"aws:kms"}}, deny)
	wantError(t, encrypting.PutIfAbsent(t.Context(), "name", nil), "may use its KMS key")

	if _, err := plain.Get(t.Context(), "name"); err == nil || strings.Contains(err.Error(), "encryption") {
		t.Errorf("denied Get: error = %v, want an error that does not mention encryption", err)
	}
}
