package objectstore_test

import (
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"github.com/minio/minio-go/v7"

	"raftsman.dev/node/backup/objectstore"
)

// openGoogle returns a store that uses the Google Cloud Storage endpoint, but connects to handler.
func openGoogle(t *testing.T, further url.Values, handler http.HandlerFunc) objectstore.Store {
	parameters := url.Values{"endpoint": {"https://storage.googleapis.com"}, "region": {"auto"}}
	maps.Copy(parameters, further)
	return openRedirected(t, parameters, handler)
}

// openRedirected returns a store that connects to handler, whatever host name it uses. The name matters, because
// minio-go treats some endpoints specially. The test must not be parallel, because a global variable is replaced.
func openRedirected(t *testing.T, further url.Values, handler http.HandlerFunc) objectstore.Store {
	server := httptest.NewTLSServer(handler)
	t.Cleanup(server.Close)

	redirected := false
	original := minio.DefaultTransport
	defer func() { minio.DefaultTransport = original }()
	minio.DefaultTransport = func(secure bool) (*http.Transport, error) {
		transport, err := original(secure)
		noError(t, err)
		transport.Proxy = nil
		transport.TLSClientConfig.ServerName = server.Certificate().DNSNames[0]
		transport.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, server.Listener.Addr().String())
		}
		redirected = true
		return transport, nil
	}

	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	parameters := url.Values{
		"ca":          {tempFile(t, ca)},
		"credentials": {writeCredentials(t, t.TempDir(), accessKey, secretKey)},
	}
	maps.Copy(parameters, further)
	store := open(t, "s3://bucket?"+parameters.Encode())
	if !redirected {
		t.Fatal("the store does not use minio.DefaultTransport, so it would connect to the real service")
	}
	objectstore.ShortenWaits(store, time.Minute)
	return store
}

// googleVersions is a version listing in Google's format, for an object that was overwritten and then deleted.
const googleVersions = `<ListBucketResult xmlns="http://doc.s3.amazonaws.com/2006-03-01">
<Name>bucket</Name><Prefix></Prefix><Marker></Marker><GenerationMarker></GenerationMarker>
<IsTruncated>false</IsTruncated>
<Version><Key>small</Key><Generation>1</Generation><IsLatest>false</IsLatest></Version>
<Version><Key>small</Key><Generation>2</Generation><IsLatest>false</IsLatest></Version>
</ListBucketResult>`

// answerAsGoogle responds to the requests of TestRequestsToGoogle.
func answerAsGoogle(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	switch {
	case query.Has("versions"):
		fmt.Fprint(w, googleVersions)
	case query.Has("list-type"):
		fmt.Fprint(w, "<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>")
	case query.Has("uploads"):
		fmt.Fprint(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
	case r.Method == http.MethodPost:
		fmt.Fprint(w, "<CompleteMultipartUploadResult><Bucket>bucket</Bucket></CompleteMultipartUploadResult>")
	case r.Method == http.MethodPut:
		w.Header().Set("ETag", `"1"`)
	case r.Method == http.MethodDelete:
		w.WriteHeader(http.StatusNoContent)
	case r.URL.Path == "/absent":
		reject(w, http.StatusNotFound, "NoSuchKey")
	case r.Header.Get("Range") == "": // end the download early, to provoke a range request
		w.Header().Set("ETag", `"1"`)
		w.Header().Set("Last-Modified", time.Unix(1e9, 0).UTC().Format(http.TimeFormat))
		w.Header().Set("Content-Length", "7")
		fmt.Fprint(w, "con")
	default:
		serve(w, r, "1", []byte("content"))
	}
}

// describeRequest returns the request's method and URL, and the names of its headers, except for those that every
// request has.
func describeRequest(r *http.Request) string {
	common := []string{"Authorization", "User-Agent", "X-Amz-Content-Sha256", "X-Amz-Date"}
	words := []string{r.Method, r.URL.RequestURI()}
	for _, name := range slices.Sorted(maps.Keys(r.Header)) {
		if !slices.Contains(common, name) {
			words = append(words, name)
		}
	}
	return strings.Join(words, " ")
}

// This test pins the requests that were checked against the documentation of Google's XML API. A minio-go update could
// add something that Google rejects: checksum headers, trailers, chunked signatures, a signed Accept-Encoding, or a
// POST without Content-Length.
func TestRequestsToGoogle(t *testing.T) {
	var mu sync.Mutex
	var got []string
	lock := url.Values{"lockMode": {"governance"}, "lockDays": {"1"}}
	store := openGoogle(t, lock, func(w http.ResponseWriter, r *http.Request) {
		request := describeRequest(r)
		mu.Lock()
		got = append(got, request)
		mu.Unlock()

		if want := "bucket.storage.googleapis.com"; r.Host != want {
			t.Errorf("%s: Host = %s, want %s", request, r.Host, want)
		}
		if payload := r.Header.Get("X-Amz-Content-Sha256"); strings.HasPrefix(payload, "STREAMING") {
			t.Errorf("%s: X-Amz-Content-Sha256 = %s, want a checksum or UNSIGNED-PAYLOAD", request, payload)
		}
		_, _ = io.Copy(io.Discard, r.Body)
		answerAsGoogle(w, r)
	})

	ctx, large := t.Context(), make([]byte, 8<<20)
	noError(t, store.Put(ctx, "small", strings.NewReader("content"), 7))
	noError(t, store.PutIfAbsent(ctx, "absent", []byte("content")))
	noError(t, store.Put(ctx, "large", bytes.NewReader(large), 8<<20))
	failing := io.MultiReader(bytes.NewReader(large), iotest.ErrReader(errors.New("the stream fails")))
	wantError(t, store.Put(ctx, "failed", failing, 9<<20), "the stream fails")
	get(t, store, "small")
	wantListing(t, store, "dir")
	wantNoOriginal(t, store, "small")
	noError(t, store.Delete(ctx, "small"))

	const lockHeaders = " X-Amz-Object-Lock-Mode X-Amz-Object-Lock-Retain-Until-Date"
	want := []string{
		"PUT /small Content-Length Content-Md5 Content-Type" + lockHeaders,
		"GET /absent",
		"PUT /absent Content-Length Content-Md5 Content-Type X-Goog-Content-Sha256 X-Goog-Date " +
			"X-Goog-If-Generation-Match X-Goog-Object-Lock-Mode X-Goog-Object-Lock-Retain-Until-Date",
		"POST /large?uploads= Content-Length Content-Type" + lockHeaders,
		"PUT /large?partNumber=1&uploadId=1 Content-Length Content-Md5",
		"POST /large?uploadId=1 Content-Length Content-Type",
		"POST /failed?uploads= Content-Length Content-Type" + lockHeaders,
		"PUT /failed?partNumber=1&uploadId=1 Content-Length Content-Md5",
		"DELETE /failed?uploadId=1",
		"GET /small",
		"GET /small If-Match Range",
		"GET /?delimiter=%2F&encoding-type=url&fetch-owner=true&list-type=2&prefix=dir%2F",
		"GET /?delimiter=%2F&encoding-type=url&prefix=small&versions=",
		"DELETE /small",
	}
	if !slices.Equal(got, want) {
		t.Errorf("requests:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// Google's version listing format is treated as "no versions". Any other error would prevent a new cluster from
// starting with an empty bucket.
func TestGoogleVersionListingIsTreatedAsEmpty(t *testing.T) {
	store := openGoogle(t, nil, answerAsGoogle)

	_, err := store.FindDeleted(t.Context(), func(string) bool { return true })
	if !errors.Is(err, objectstore.ErrNotFound) {
		t.Errorf("FindDeleted: error = %v, want ErrNotFound", err)
	}
}

func TestGoogleDeleteErrors(t *testing.T) {
	for _, c := range []struct {
		status       int
		code         string
		advice       string // empty if the deletion succeeds
		inaccessible bool
	}{
		{http.StatusNotFound, "NoSuchKey", "", false},
		{http.StatusNotFound, "NoSuchBucket", "create the bucket", false},
		{http.StatusForbidden, "RetentionPolicyNotMet", "retention period", true},
		{http.StatusForbidden, "ObjectUnderActiveHold", "release the hold", true},
		{http.StatusForbidden, "InvalidSecurity", "correct the credentials", false},
	} {
		t.Run(c.code, func(t *testing.T) {
			store := openGoogle(t, nil, func(w http.ResponseWriter, _ *http.Request) { reject(w, c.status, c.code) })

			err := store.Delete(t.Context(), "object")
			if c.advice == "" {
				noError(t, err)
				return
			}
			wantError(t, err, c.advice)
			if got := errors.Is(err, objectstore.ErrInaccessible); got != c.inaccessible {
				t.Errorf("%v: matches ErrInaccessible = %t, want %t", err, got, c.inaccessible)
			}
		})
	}
}

func TestGoogleKMSErrorNamesTheKey(t *testing.T) {
	store := openGoogle(t, nil, func(w http.ResponseWriter, _ *http.Request) {
		reject(w, http.StatusBadRequest, "CloudKmsDisabledKey")
	})

	_, err := store.Get(t.Context(), "object")
	wantError(t, err, "check that the KMS key is enabled")
}

func TestGoogleRejectsSSEKMS(t *testing.T) {
	const location = "s3://bucket?endpoint=https://storage.googleapis.com&sse="

	_, err := objectstore.Open(location + "aws:kms")
	wantError(t, err, "set a default Cloud KMS key")

	_, err = objectstore.Open(location + "AES256")
	noError(t, err)
}
