package objectstore_test

import (
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"raftsman.dev/node/backup/objectstore"
)

// conditionalServer simulates a server that enforces the condition of an upload, and that denies deletions.
type conditionalServer struct {
	// condition is the header that makes an upload conditional. Any other header is ignored.
	condition string
	// conflicts is the number of uploads that are still to be answered with a 409, as if another one were in progress.
	conflicts atomic.Int64

	objects sync.Map
}

func (s *conditionalServer) handle(w http.ResponseWriter, r *http.Request) {
	content, _ := io.ReadAll(r.Body)
	stored, exists := s.objects.Load(r.URL.Path)

	switch {
	case r.Method == http.MethodDelete:
		reject(w, http.StatusForbidden, "AccessDenied")
	case r.Method == http.MethodGet && exists:
		serve(w, r, "1", stored.([]byte))
	case r.Method == http.MethodGet:
		reject(w, http.StatusNotFound, "NoSuchKey")
	case s.conflicts.Add(-1) >= 0:
		reject(w, http.StatusConflict, "ConditionalRequestConflict")
	case r.Header.Get(s.condition) == "":
		s.objects.Store(r.URL.Path, content)
	default:
		if _, exists := s.objects.LoadOrStore(r.URL.Path, content); exists {
			reject(w, http.StatusPreconditionFailed, "PreconditionFailed")
		}
	}
}

// After a 409, the name may be taken or free. Each writer must find out which, because a claim that ends with neither
// success nor ErrExists has no winner.
func TestPutIfAbsentRetriesAConflict(t *testing.T) {
	t.Parallel()
	server := &conditionalServer{condition: "If-None-Match"}
	store := openFake(t, server.handle)

	server.conflicts.Store(objectstore.MaxResumes - 1)
	checkConcurrentPutIfAbsent(t, store)

	server.conflicts.Store(objectstore.MaxResumes)
	wantError(t, store.PutIfAbsent(t.Context(), "contended", nil), "try again")
}

func TestIsExclusiveNeedsNoDeletion(t *testing.T) {
	t.Parallel()
	checkIsExclusive(t, openFake(t, (&conditionalServer{condition: "If-None-Match"}).handle))
}

// A server that ignores or rejects the condition is detected, whether or not the probe exists, and keeps working.
func TestIsExclusiveWithoutConditionalWrites(t *testing.T) {
	t.Parallel()
	for _, server := range []*plainServer{
		{},
		{status: http.StatusNotImplemented, code: "NotImplemented"},
		{status: http.StatusBadRequest, code: "InvalidArgument"},
	} {
		store := openFake(t, server.handle)
		wantExclusive(t, store, false)
		wantExclusive(t, store, false)

		put(t, store, "name", "v")
		wantExclusive(t, store, false)
	}
}

// The codes with which some servers reject the condition have other causes too. Those are errors, and no answer.
func TestIsExclusiveReportsAnUnrelatedRejection(t *testing.T) {
	t.Parallel()
	store := openFake(t, func(w http.ResponseWriter, _ *http.Request) {
		reject(w, http.StatusBadRequest, "InvalidRequest")
	})

	_, err := store.IsExclusive(t.Context(), "probe")
	wantError(t, err, "InvalidRequest")
}

func TestAzureServerThatIgnoresTheCondition(t *testing.T) {
	t.Parallel()
	store := openFakeAzure(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusCreated) })
	wantExclusive(t, store, false)
}

// In a container with immutable storage, the policy may reject the second write before its condition does.
func TestIsExclusiveWithAzureImmutableStorage(t *testing.T) {
	t.Parallel()
	for _, code := range []string{"BlobImmutableDueToPolicy", "BlobImmutableDueToLegalHold"} {
		var exists atomic.Bool
		checkIsExclusive(t, openFakeAzure(t, func(w http.ResponseWriter, _ *http.Request) {
			if exists.Swap(true) {
				reject(w, http.StatusConflict, code)
				return
			}
			w.WriteHeader(http.StatusCreated)
		}))
	}
}

// Like Google Cloud Storage, the server ignores If-None-Match, and rejects a mix of x-amz and x-goog headers.
func TestConditionalWritesToGoogle(t *testing.T) {
	server := &conditionalServer{condition: "X-Goog-If-Generation-Match"}
	parameters := url.Values{"lockMode": {"governance"}, "lockDays": {"1"}, "sse": {"AES256"}}
	store := openGoogle(t, parameters, func(w http.ResponseWriter, r *http.Request) {
		names := strings.Join(slices.Collect(maps.Keys(r.Header)), " ")
		usesGoogleHeaders := strings.Contains(names, "X-Goog-")
		switch {
		case usesGoogleHeaders && strings.Contains(names, "X-Amz-"):
			reject(w, http.StatusBadRequest, "ExcessHeaderValues")
		case usesGoogleHeaders && r.Header.Get("Authorization") != signatureOfReceived(r):
			reject(w, http.StatusForbidden, "SignatureDoesNotMatch")
		default:
			server.handle(w, r)
		}
	})

	checkConcurrentPutIfAbsent(t, store)
	put(t, store, "my shop/a+b=ü", "a name that is escaped in the URL")
	checkIsExclusive(t, store)
}

// signatureOfReceived signs the request as it has arrived, without the headers that Google does not require in a
// signature.
func signatureOfReceived(r *http.Request) string {
	signed := r.Clone(r.Context())
	for _, name := range []string{"Authorization", "Content-Length", "User-Agent"} {
		signed.Header.Del(name)
	}
	return objectstore.GoogleAuthorization(signed, accessKey, secretKey)
}

// The expected signature comes from an independent implementation: curl --aws-sigv4 goog:goog:auto:storage.
func TestGoogleSignature(t *testing.T) {
	const address = "https://bucket.storage.googleapis.com/my%20shop/owner%2B1"
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPut, address, nil)
	noError(t, err)
	request.Header = http.Header{
		"Content-Md5":                          {"1B2M2Y8AsgTpgAmY7PhCfg=="},
		"X-Goog-Content-Sha256":                {"UNSIGNED-PAYLOAD"},
		"X-Goog-Date":                          {"20270101T120000Z"},
		"X-Goog-If-Generation-Match":           {"0"},
		"X-Goog-Object-Lock-Mode":              {"GOVERNANCE"},
		"X-Goog-Object-Lock-Retain-Until-Date": {"2027-01-02T12:00:00Z"},
	}

	const want = "GOOG4-HMAC-SHA256 Credential=the-access-key/20270101/auto/storage/goog4_request, " +
		"SignedHeaders=content-md5;host;x-goog-content-sha256;x-goog-date;x-goog-if-generation-match;" +
		"x-goog-object-lock-mode;x-goog-object-lock-retain-until-date, " +
		"Signature=d998ba1b5b19b4724b51ab7551187ad0a20631c99813eaec96c41b74b68f24ec"
	if got := objectstore.GoogleAuthorization(request, accessKey, secretKey); got != want {
		t.Errorf("Authorization = %s\nwant %s", got, want)
	}
}

// Backups must not depend on the second signature. If Google accepts only the S3 signature, writes continue without
// the condition. Wrong credentials remain an error.
func TestGoogleRejectsItsOwnSignature(t *testing.T) {
	var wrongSecret atomic.Bool
	server := &conditionalServer{condition: "X-Goog-If-Generation-Match"}
	store := openGoogle(t, nil, func(w http.ResponseWriter, r *http.Request) {
		if wrongSecret.Load() || strings.HasPrefix(r.Header.Get("Authorization"), "GOOG4") {
			reject(w, http.StatusForbidden, "SignatureDoesNotMatch")
			return
		}
		server.handle(w, r)
	})

	wantExclusive(t, store, false)
	put(t, store, "name", "v")

	wrongSecret.Store(true)
	wantError(t, store.PutIfAbsent(t.Context(), "other", nil), "correct the credentials")
}
