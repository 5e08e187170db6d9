package objectstore

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// googleTransport makes conditional writes work on Google Cloud Storage. Google ignores If-None-Match in an upload, and
// has the header x-goog-if-generation-match instead. However, it rejects a request that has both x-goog and x-amz
// headers, and every S3 signature needs x-amz headers. A conditional write is therefore rewritten to use only x-goog
// headers, and is signed again with Google's variant of the same algorithm. All other requests pass unchanged.
type googleTransport struct {
	next        http.RoundTripper
	credentials *credentials.Credentials
}

func (t googleTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method != http.MethodPut || r.Header.Get("If-None-Match") != "*" {
		return t.next.RoundTrip(r)
	}

	key, err := t.credentials.GetWithContext(nil)
	if err != nil {
		if r.Body != nil {
			_ = r.Body.Close() // a RoundTripper must close the body, but the first error is the one to report
		}
		return nil, err
	}

	conditional := r.Clone(r.Context())
	conditional.Header = googleHeaders(r.Header)
	conditional.Header.Set("Authorization", googleAuthorization(conditional, key))
	conditional.Header.Set("User-Agent", r.UserAgent())
	return t.next.RoundTrip(conditional)
}

// googleHeaders returns the headers to sign for a conditional write, given the headers of the S3 request. It omits
// the SSE-S3 header, which has no counterpart, because Google encrypts all objects.
func googleHeaders(s3 http.Header) http.Header {
	google := http.Header{"X-Goog-If-Generation-Match": {"0"}} // no object has the generation 0
	for _, name := range []string{
		"Content-Md5", "Content-Type",
		"X-Amz-Content-Sha256", "X-Amz-Date", "X-Amz-Object-Lock-Mode", "X-Amz-Object-Lock-Retain-Until-Date",
	} {
		if value := s3.Get(name); value != "" {
			google.Set(strings.Replace(name, "X-Amz-", "X-Goog-", 1), value)
		}
	}
	return google
}

// googleAuthorization returns the V4 signature of a request without a query, which covers all its headers. Google
// specifies it in https://cloud.google.com/storage/docs/authentication/signatures.
func googleAuthorization(r *http.Request, key credentials.Value) string {
	const algorithm = "GOOG4-HMAC-SHA256"

	values := map[string]string{"host": r.Host}
	for name := range r.Header {
		values[strings.ToLower(name)] = r.Header.Get(name)
	}
	names := slices.Sorted(maps.Keys(values))
	signedHeaders := strings.Join(names, ";")

	canonical := sha256.New()
	fmt.Fprintf(canonical, "%s\n%s\n\n", r.Method, r.URL.EscapedPath())
	for _, name := range names {
		fmt.Fprintf(canonical, "%s:%s\n", name, values[name])
	}
	fmt.Fprintf(canonical, "\n%s\n%s", signedHeaders, values["x-goog-content-sha256"])

	timestamp := values["x-goog-date"]
	day, _, _ := strings.Cut(timestamp, "T")
	scope := day + "/auto/storage/goog4_request" // Google accepts "auto" for a bucket in any region
	toSign := fmt.Sprintf("%s\n%s\n%s\n%x", algorithm, timestamp, scope, canonical.Sum(nil))

	// Each part of the scope derives the next key, and the last key signs the request.
	signature := []byte("GOOG4" + key.SecretAccessKey)
	for _, message := range append(strings.Split(scope, "/"), toSign) {
		mac := hmac.New(sha256.New, signature)
		mac.Write([]byte(message))
		signature = mac.Sum(nil)
	}
	return fmt.Sprintf("%s Credential=%s/%s, SignedHeaders=%s, Signature=%x",
		algorithm, key.AccessKeyID, scope, signedHeaders, signature)
}
