//go:build integration

package objectstore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"raftsman.dev/hack/programs"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/nodetest"
)

// s3Server is a running instance of versitygw, an S3-compatible server, with TLS.
type s3Server struct {
	t *testing.T
	// buckets is the directory in which the server stores each bucket as a subdirectory.
	buckets string
	// parameters are the query parameters of a working location.
	parameters url.Values
	// admin accesses the server without using the code under test.
	admin *minio.Client
}

func startS3(t *testing.T) *s3Server {
	t.Helper()
	authority := nodetest.NewAuthority(t, "s3")
	cert, key := authority.SignLoopback("s3")
	address := nodetest.FreeAddress(t)
	buckets := t.TempDir()

	programs.Start(t, "versitygw",
		"--port="+address,
		"--access="+accessKey,
		"--secret="+secretKey,
		"--cert="+tempFile(t, cert),
		"--key="+tempFile(t, key),
		"--quiet",
		"posix",
		"--sidecar="+t.TempDir(), // the file system may not support extended attributes
		"--versioning-dir="+t.TempDir(),
		buckets,
	)

	admin, err := minio.New(address, &minio.Options{
		Secure:     true,
		Transport:  &http.Transport{TLSClientConfig: authority.Client(nil)},
		Creds:      credentials.NewStaticV4(accessKey, secretKey, ""),
		MaxRetries: 1,
	})
	nodetest.NoError(t, err)
	nodetest.Eventually(t, "the S3 server answers", func() error {
		_, err := admin.ListBuckets(t.Context())
		return err
	})

	parameters := url.Values{
		"endpoint":    {"https://" + address},
		"pathStyle":   {"true"},
		"ca":          {tempFile(t, authority.Cert)},
		"credentials": {writeCredentials(t, t.TempDir(), accessKey, secretKey)},
	}
	return &s3Server{t: t, buckets: buckets, parameters: parameters, admin: admin}
}

func (s *s3Server) makeBucket(name string, objectLock bool) {
	s.t.Helper()
	nodetest.NoError(s.t, s.admin.MakeBucket(s.t.Context(), name, minio.MakeBucketOptions{ObjectLocking: objectLock}))
}

// location returns the URL for path, which is BUCKET/PREFIX. changes overrides the default parameters.
func (s *s3Server) location(path string, changes url.Values) string {
	parameters := maps.Clone(s.parameters)
	maps.Copy(parameters, changes)
	return "s3://" + path + "?" + parameters.Encode()
}

func TestS3Contract(t *testing.T) {
	t.Parallel()
	server := startS3(t)
	server.makeBucket("backups", false)

	// The stores share one bucket, so each check also shows that prefixes isolate them from each other.
	testContract(t, func(t *testing.T) objectstore.Store {
		return open(t, server.location("backups/"+t.Name(), nil))
	})
}

func TestS3ErrorsNameTheRemedy(t *testing.T) {
	t.Parallel()
	server := startS3(t)
	server.makeBucket("backups", false)

	unknownUser := writeCredentials(t, t.TempDir(), "unknown", secretKey)
	wrongSecret := writeCredentials(t, t.TempDir(), accessKey, "wrong")
	otherCA := tempFile(t, nodetest.NewAuthority(t, "other").Cert)
	nowhere := "https://" + nodetest.FreeAddress(t)

	for _, test := range []struct {
		name    string
		bucket  string
		changes url.Values
		want    string
	}{
		{"unknown user", "backups", url.Values{"credentials": {unknownUser}}, "correct the credentials"},
		{"wrong secret", "backups", url.Values{"credentials": {wrongSecret}}, "correct the credentials"},
		{"no credentials", "backups", url.Values{"credentials": {t.TempDir()}}, "no credentials in"},
		{"no bucket", "missing", nil, "create the bucket"},
		{"other CA", "backups", url.Values{"ca": {otherCA}}, "specify the server's CA"},
		{"no server", "backups", url.Values{"endpoint": {nowhere}}, "check the endpoint"},
	} {
		t.Run(test.name, func(t *testing.T) {
			wantAllToFail(t, open(t, server.location(test.bucket, test.changes)), test.want)
		})
	}
}

// Changed credential files take effect immediately, as when a Secret is updated while a member is running.
func TestS3RereadsCredentials(t *testing.T) {
	t.Parallel()
	server := startS3(t)
	server.makeBucket("backups", false)

	dir := writeCredentials(t, t.TempDir(), accessKey, "expired")
	store := open(t, server.location("backups", url.Values{"credentials": {dir}}))
	wantError(t, store.PutIfAbsent(t.Context(), "name", []byte("v")), "correct the credentials")

	writeCredentials(t, dir, accessKey, secretKey)
	put(t, store, "name", "v")
}

func TestS3CredentialsFromTheEnvironment(t *testing.T) {
	server := startS3(t)
	server.makeBucket("backups", false)
	t.Setenv("AWS_ACCESS_KEY_ID", accessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", secretKey)
	t.Setenv("AWS_SESSION_TOKEN", "")

	put(t, open(t, server.location("backups", url.Values{"credentials": nil})), "name", "v")
}

// A listing must either include all pages or fail, because a partial listing would look like an older archive.
func TestS3ListingIsComplete(t *testing.T) {
	t.Parallel()
	server := startS3(t)
	server.makeBucket("backups", false)
	store := open(t, server.location("backups", nil))

	const pageObjects = 1000
	var want []string
	for i := range pageObjects + 1 {
		name := fmt.Sprintf("%04d", i)
		nodetest.NoError(t, os.WriteFile(filepath.Join(server.buckets, "backups", name), nil, 0o600))
		want = append(want, name+":0")
	}
	wantListing(t, store, "", want...)

	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if objects, err := store.List(canceled, ""); !errors.Is(err, context.Canceled) {
		t.Errorf("canceled List = %d objects, %v, want context.Canceled", len(objects), err)
	}
}

// The parts of an unfinished upload are invisible, but take up space. A failed upload deletes them, even if its context
// was canceled.
func TestS3AbortsAFailedUpload(t *testing.T) {
	t.Parallel()
	server := startS3(t)
	server.makeBucket("backups", false)
	store := open(t, server.location("backups", nil))

	unfinished := func() int {
		core := minio.Core{Client: server.admin}
		list, err := core.ListMultipartUploads(t.Context(), "backups", "", "", "", "", 10)
		nodetest.NoError(t, err)
		return len(list.Uploads)
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	during := 0
	interrupt := readerFunc(func([]byte) (int, error) {
		during = unfinished()
		cancel()
		return 0, io.EOF
	})

	stream := io.MultiReader(bytes.NewReader(randomBytes(partBytes+1)), interrupt, iotest.ErrReader(context.Canceled))
	wantError(t, store.Put(ctx, "name", stream, 2*partBytes), "canceled")
	if during != 1 {
		t.Errorf("%d unfinished uploads during Put, want 1", during)
	}
	if after := unfinished(); after != 0 {
		t.Errorf("%d unfinished uploads after Put, want 0", after)
	}
}

// Every kind of upload requests the lock. A bucket without Object Lock produces advice.
func TestS3ObjectLock(t *testing.T) {
	t.Parallel()
	server := startS3(t)
	server.makeBucket("locked", true)
	server.makeBucket("plain", false)
	lock := url.Values{"lockMode": {"compliance"}, "lockDays": {"2"}}

	store := open(t, server.location("locked", lock))
	put(t, store, "manifest", "v")
	nodetest.NoError(t, store.Put(t.Context(), "small", bytes.NewReader(randomBytes(10)), 10))
	nodetest.NoError(t, store.Put(t.Context(), "large", bytes.NewReader(randomBytes(partBytes+1)), partBytes))

	for _, name := range []string{"manifest", "small", "large"} {
		info, err := server.admin.StatObject(t.Context(), "locked", name, minio.StatObjectOptions{})
		nodetest.NoError(t, err)

		if mode := info.Metadata.Get("X-Amz-Object-Lock-Mode"); mode != "COMPLIANCE" {
			t.Errorf("%s: lock mode = %q, want COMPLIANCE", name, mode)
		}
		until, err := time.Parse(time.RFC3339, info.Metadata.Get("X-Amz-Object-Lock-Retain-Until-Date"))
		if err != nil || time.Until(until).Round(time.Hour) != 48*time.Hour {
			t.Errorf("%s: locked until %v, %v, want 48 hours from now", name, until, err)
		}
	}

	checkIsExclusive(t, store)

	plain := open(t, server.location("plain", lock))
	wantError(t, plain.PutIfAbsent(t.Context(), "manifest", []byte("v")), "enable Object Lock")
	_, err := plain.IsExclusive(t.Context(), "probe")
	wantError(t, err, "enable Object Lock")
}

// A locked object cannot be deleted, but anyone with write access can overwrite it with new versions. Writes over a
// delete marker are only tested with a fake server, because versitygw mishandles them.
func TestS3GetOriginal(t *testing.T) {
	t.Parallel()
	server := startS3(t)
	server.makeBucket("locked", true)
	store := open(t, server.location("locked/prefix", url.Values{"lockMode": {"compliance"}, "lockDays": {"1"}}))

	// Only the versions of "manifest" count, and not those of "manifest2", which has the same prefix.
	put(t, store, "manifest", "original")
	put(t, store, "manifest2", "other")
	overwrite(t, store, "manifest2", "junk", "junk")
	wantNoOriginal(t, store, "manifest")

	overwrite(t, store, "manifest", slices.Repeat([]string{"junk"}, 20)...)
	wantOriginal(t, store, "manifest", "original")

	nodetest.NoError(t, store.Delete(t.Context(), "manifest"))
	wantNoOriginal(t, store, "manifest")
}

// FindDeleted ignores overwritten objects, and deleted objects outside the location.
func TestS3FindDeleted(t *testing.T) {
	t.Parallel()
	server := startS3(t)
	server.makeBucket("versioned", true)
	server.makeBucket("plain", false)
	all := func(string) bool { return true }

	for bucket, want := range map[string]error{"versioned": nil, "plain": objectstore.ErrNotFound} {
		store := open(t, server.location(bucket+"/prefix", nil))
		overwrite(t, store, "a/overwritten", "1", "2")
		put(t, store, "b/deleted", "v")
		nodetest.Expect(t, objectstore.ErrNotFound)(store.FindDeleted(t.Context(), all))

		nodetest.NoError(t, store.Delete(t.Context(), "b/deleted"))
		name, err := store.FindDeleted(t.Context(), all)
		if !errors.Is(err, want) {
			t.Errorf("bucket %s: FindDeleted error = %v, want %v", bucket, err, want)
		}
		if err == nil && name != "b/deleted" {
			t.Errorf("bucket %s: FindDeleted = %q, want %q", bucket, name, "b/deleted")
		}

		// The location "pre" is a prefix of "prefix", but must not see its objects. Above the bucket, there is nothing.
		beside := open(t, server.location(bucket+"/pre", nil))
		nodetest.Expect(t, objectstore.ErrNotFound)(beside.FindDeleted(t.Context(), all))
		wantListing(t, beside, "..", "prefix/")
		wantListing(t, beside, "../..")
	}
}

// overwrite writes each of the contents as a new version of the object.
func overwrite(t *testing.T, store objectstore.Store, name string, contents ...string) {
	t.Helper()
	for _, content := range contents {
		nodetest.NoError(t, store.Put(t.Context(), name, strings.NewReader(content), int64(len(content))))
	}
}
