package objectstore_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"raftsman.dev/node/backup/objectstore"
)

// These tests use small fake servers to simulate faults and S3 variants that versitygw, the server in the integration
// tests, lacks.

const (
	accessKey = "the-access-key"
	secretKey = "the-secret-key"
)

func tempFile(t *testing.T, content []byte) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "file")
	noError(t, os.WriteFile(path, content, 0o600))
	return path
}

// writeCredentials writes the credential files with a trailing newline, as an editor would, and returns dir.
func writeCredentials(t *testing.T, dir, id, secret string) string {
	t.Helper()
	noError(t, os.WriteFile(filepath.Join(dir, "AWS_ACCESS_KEY_ID"), []byte(id+"\n"), 0o600))
	noError(t, os.WriteFile(filepath.Join(dir, "AWS_SECRET_ACCESS_KEY"), []byte(secret+"\n"), 0o600))
	return dir
}

// openFake returns an S3 store whose requests go to handler.
func openFake(t *testing.T, handler http.HandlerFunc) objectstore.Store {
	return openFakeWith(t, nil, handler)
}

// openFakeWith is like openFake, with additional location parameters.
func openFakeWith(t *testing.T, further url.Values, handler http.HandlerFunc) objectstore.Store {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)

	parameters := url.Values{
		"endpoint":    {server.URL},
		"region":      {"r"},
		"pathStyle":   {"true"},
		"credentials": {writeCredentials(t, t.TempDir(), accessKey, secretKey)},
	}
	maps.Copy(parameters, further)
	store := open(t, "s3://bucket?"+parameters.Encode())
	objectstore.ShortenWaits(store, time.Minute)
	return store
}

// fakeOpener returns a store whose requests go to the given handler.
type fakeOpener func(*testing.T, http.HandlerFunc) objectstore.Store

// forS3AndAzure runs test once with an S3 store and once with an Azure store.
func forS3AndAzure(t *testing.T, test func(*testing.T, fakeOpener)) {
	t.Parallel()
	t.Run("S3", func(t *testing.T) { test(t, openFake) })
	t.Run("Azure", func(t *testing.T) { test(t, openFakeAzure) })
}

// serve responds with an object as S3 does, including support for Range and If-Match.
func serve(w http.ResponseWriter, r *http.Request, etag string, content []byte) {
	w.Header().Set("ETag", strconv.Quote(etag))
	http.ServeContent(w, r, "", time.Unix(1e9, 0), bytes.NewReader(content))
}

// reject sends an S3 or Azure error response. If code is "", it sends only the status.
func reject(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	if code != "" {
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>rejected</Message></Error>", code)
	}
}

// The server closes the connection during a part upload, as it may do when it rejects the part without reading it. The
// error reports a missing bucket if that is the cause, and a connection problem otherwise.
func TestUploadToVanishedBucket(t *testing.T) {
	for status, want := range map[int]string{http.StatusNotFound: "create the bucket", http.StatusOK: "and reachable"} {
		store := openFake(t, func(w http.ResponseWriter, r *http.Request) {
			switch r.Method {
			case http.MethodPost:
				fmt.Fprint(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
			case http.MethodPut:
				panic(http.ErrAbortHandler)
			default:
				w.WriteHeader(status)
			}
		})

		const size = 20 << 20
		err := store.Put(t.Context(), "large", bytes.NewReader(make([]byte, size)), size)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("bucket check returns status %d: Put error = %v, want it to contain %q", status, err, want)
		}
	}
}

// plainServer simulates a server that does not support conditional writes.
type plainServer struct {
	// status and code are the response to a conditional write. If status is 0, the condition is ignored.
	status int
	code   string
	// writeOnly denies all reads.
	writeOnly bool

	objects    sync.Map
	conditions atomic.Int64
	writes     atomic.Int64
}

func (s *plainServer) handle(w http.ResponseWriter, r *http.Request) {
	_, exists := s.objects.Load(r.URL.Path)
	conditional := r.Header.Get("If-None-Match") != ""
	if conditional {
		s.conditions.Add(1)
	}

	switch {
	case conditional && s.status != 0:
		reject(w, s.status, s.code)
	case r.Method == http.MethodPut:
		s.writes.Add(1)
		s.objects.Store(r.URL.Path, true)
	case s.writeOnly:
		reject(w, http.StatusForbidden, "AccessDenied")
	case exists:
		serve(w, r, "1", []byte("v"))
	default:
		reject(w, http.StatusNotFound, "NoSuchKey")
	}
}

// PutIfAbsent still rejects an existing name if the server ignores the condition (the first case), or rejects it with
// one of the errors that real servers use. After a rejection, the client stops sending the condition.
func TestPutIfAbsentWithoutConditionalWrites(t *testing.T) {
	t.Parallel()
	for _, server := range []*plainServer{
		{},
		{status: http.StatusNotImplemented, code: "NotImplemented"},
		{status: http.StatusNotImplemented},
		{status: http.StatusBadRequest, code: "NotImplemented"},
		{status: http.StatusBadRequest, code: "InvalidArgument"},
		{status: http.StatusBadRequest},
		{status: http.StatusNotFound, code: "NoSuchKey"},
	} {
		store := openFake(t, server.handle)
		put(t, store, "first", "v")
		put(t, store, "second", "v")
		err := store.PutIfAbsent(t.Context(), "first", []byte("other"))

		name := fmt.Sprintf("status %d, code %q", server.status, server.code)
		if !errors.Is(err, objectstore.ErrExists) {
			t.Errorf("%s: PutIfAbsent under an existing name: error = %v, want ErrExists", name, err)
		}
		if got := server.writes.Load(); got != 2 {
			t.Errorf("%s: the server stored %d objects, want 2", name, got)
		}
		if got := server.conditions.Load(); server.status != 0 && got != 1 {
			t.Errorf("%s: the client sent %d conditional writes, want it to stop after 1", name, got)
		}
	}
}

// PutIfAbsent omits the condition only if the server does not support it, and the object is known not to exist.
func TestPutIfAbsentNeverWritesBlindly(t *testing.T) {
	t.Parallel()
	for want, server := range map[string]*plainServer{
		// The write fails for a reason unrelated to the condition.
		"BadDigest": {status: http.StatusBadRequest, code: "BadDigest"},
		// The condition is unsupported, and the client may not check whether the object exists.
		"AccessDenied": {status: http.StatusNotImplemented, writeOnly: true},
	} {
		wantError(t, openFake(t, server.handle).PutIfAbsent(t.Context(), "name", []byte("v")), want)
		if got := server.writes.Load(); got != 0 {
			t.Errorf("after %s: the server stored %d objects, want 0", want, got)
		}
	}

	// Write-only credentials are enough if the server accepts the condition.
	put(t, openFake(t, (&plainServer{writeOnly: true}).handle), "name", "with the condition")
}

// listedVersion returns one XML element of a version listing. kind is "Version" or "DeleteMarker".
func listedVersion(kind string, id, second int) string {
	const format = "<%s><Key>name</Key><VersionId>%d</VersionId><LastModified>%s</LastModified></%[1]s>"
	return fmt.Sprintf(format, kind, id, time.Unix(int64(second), 0).UTC().Format(time.RFC3339))
}

// versionServer returns a handler that lists the given versions in pages. Downloading a version returns its ID as the
// content.
func versionServer(listed []string) http.HandlerFunc {
	const pageVersions = 1000
	return func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		if !query.Has("versions") {
			serve(w, r, "1", []byte(query.Get("versionId")))
			return
		}

		first, _ := strconv.Atoi(query.Get("version-id-marker")) // 0 for the first page
		end := min(first+pageVersions, len(listed))
		fmt.Fprintf(w, "<ListVersionsResult><IsTruncated>%v</IsTruncated><NextKeyMarker>name</NextKeyMarker>"+
			"<NextVersionIdMarker>%d</NextVersionIdMarker>%s</ListVersionsResult>",
			end < len(listed), end, listed[first:end])
	}
}

// The object was written (version 1), deleted (2), written again (3), and then overwritten. The original is version 3,
// in whatever order the server lists the versions and the delete marker.
func TestGetOriginalFindsTheOldestVersionSinceADeletion(t *testing.T) {
	t.Parallel()
	var many []string
	for id := 2500; id >= 3; id-- {
		many = append(many, listedVersion("Version", id, id))
	}
	junk := listedVersion("Version", 4, 4)
	original := listedVersion("Version", 3, 3)
	marker := listedVersion("DeleteMarker", 2, 2)
	deleted := listedVersion("Version", 1, 1)

	for name, listed := range map[string][]string{
		"several pages": append(many, marker, deleted),
		"markers first": {marker, junk, original, deleted},
		"markers last":  {junk, original, deleted, marker},
		"equal times":   {junk, original, listedVersion("DeleteMarker", 2, 3), listedVersion("Version", 1, 3)},
	} {
		t.Run(name, func(t *testing.T) { wantOriginal(t, openFake(t, versionServer(listed)), "name", "3") })
	}
	// An object that was only written once since its deletion has no original.
	wantNoOriginal(t, openFake(t, versionServer([]string{original, marker, deleted})), "name")
}

// A server without versioning either rejects the request for versions, or answers it with a plain listing.
func TestGetOriginalWithoutVersions(t *testing.T) {
	t.Parallel()
	rejects := func(w http.ResponseWriter, _ *http.Request) { reject(w, http.StatusNotImplemented, "NotImplemented") }
	wantNoOriginal(t, openFake(t, rejects), "name")

	listsObjects := func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "<ListBucketResult><Name>bucket</Name><Contents><Key>name</Key></Contents></ListBucketResult>")
	}
	wantNoOriginal(t, openFake(t, listsObjects), "name")
}

// The error lists the required permissions if either listing or reading the versions is denied.
func TestGetOriginalNamesThePermissions(t *testing.T) {
	t.Parallel()
	overwritten := versionServer([]string{listedVersion("Version", 2, 2), listedVersion("Version", 1, 1)})

	for _, denied := range []string{"versions", "versionId"} {
		store := openFake(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Query().Has(denied) {
				reject(w, http.StatusForbidden, "AccessDenied")
				return
			}
			overwritten(w, r)
		})

		_, err := store.GetOriginal(t.Context(), "name")
		wantError(t, err, "s3:ListBucketVersions and s3:GetObjectVersion")
	}
}

func wantOriginal(t *testing.T, store objectstore.Store, name, want string) {
	t.Helper()
	object, err := store.GetOriginal(t.Context(), name)
	noError(t, err)
	defer object.Close()

	if got, err := io.ReadAll(object); err != nil || string(got) != want {
		t.Errorf("GetOriginal(%s) = %q, %v, want %q", name, got, err, want)
	}
}
