package objectstore_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"raftsman.dev/node/backup/objectstore"
)

// versionsAfter returns a layout for pagedServer that starts each page of a version listing with element.
func versionsAfter(element string) func(page, next string) string {
	return func(page, next string) string {
		return strings.Replace(s3Versions(page, next), "<IsTruncated>", element+"<IsTruncated>", 1)
	}
}

// Ceph RGW names the bucket's tenant on every page. The listing must still be read, and not be taken for an empty one.
func TestVersionListingWithATenant(t *testing.T) {
	t.Parallel()
	const backup = "backups/nightly.json"
	layout := versionsAfter("<Tenant>team</Tenant>")
	wantDeleted(t, openFake(t, pagedServer(nil, "key-marker", layout)), "")
	wantNoOriginal(t, openFake(t, pagedServer(nil, "key-marker", layout)), "name")

	entries := append(numbered(entriesPerPage, deleteMarker), deleteMarker(backup), noncurrentVersion(backup))
	wantDeleted(t, openFake(t, pagedServer(entries, "key-marker", layout)), backup)
}

// Any other unknown element may describe a deleted backup, so the search must not report that there is none.
func TestVersionListingWithAnUnknownElement(t *testing.T) {
	t.Parallel()
	store := openFake(t, pagedServer(nil, "key-marker", versionsAfter("<Removed><Key>name</Key></Removed>")))

	_, err := store.FindDeleted(t.Context(), func(string) bool { return true })
	wantError(t, err, "Removed")
	if errors.Is(err, objectstore.ErrNotFound) {
		t.Errorf("FindDeleted: error = %v, want no ErrNotFound", err)
	}
}

// The content of an object is never translated, even if it looks like a listing.
func TestObjectWithATenantElement(t *testing.T) {
	t.Parallel()
	const content = "<Tenant>team</Tenant>"
	store := openFake(t, func(w http.ResponseWriter, r *http.Request) { serve(w, r, "1", []byte(content)) })
	if got, err := download(t.Context(), store); err != nil || string(got) != content {
		t.Errorf("download = %q, %v, want %q", got, err, content)
	}
}

// A bucket in a newer AWS region is only served by that region's endpoint.
func TestBucketInANewerAWSRegion(t *testing.T) {
	for name, test := range map[string]struct {
		// header and inMessage are the regions that the rejection names.
		header, inMessage string
		configured        string
		wantAdvice        string // empty if the upload succeeds
	}{
		"the header has the region":      {header: "af-south-1", inMessage: "unspecified"},
		"the message has the region":     {inMessage: "af-south-1"},
		"the response has no region":     {inMessage: "unspecified", wantAdvice: "set region"},
		"the configured region is right": {configured: "af-south-1"},
		"the configured region is wrong": {configured: "eu-west-1", inMessage: "af-south-1", wantAdvice: "set region"},
	} {
		t.Run(name, func(t *testing.T) {
			parameters := url.Values{}
			if test.configured != "" {
				parameters.Set("region", test.configured)
			}
			store := openRedirected(t, parameters, func(w http.ResponseWriter, r *http.Request) {
				signedForRegion := strings.Contains(r.Header.Get("Authorization"), "/af-south-1/")
				if strings.Contains(r.Host, ".af-south-1.") && signedForRegion {
					acceptUpload(w, r)
					return
				}
				w.Header().Set("X-Amz-Bucket-Region", test.header)
				w.WriteHeader(http.StatusBadRequest)
				fmt.Fprintf(w, "<Error><Code>IllegalLocationConstraintException</Code>"+
					"<Message>The %s location constraint is incompatible</Message></Error>", test.inMessage)
			})

			err := store.PutIfAbsent(t.Context(), "manifest", []byte("v"))
			if test.wantAdvice == "" {
				noError(t, err)
			} else {
				wantError(t, err, test.wantAdvice)
			}
		})
	}
}

// The store uses the host name that the location specifies. A server that accepts path-style addressing keeps it, also
// with pathStyle=false, because BUCKET.HOST may not exist.
func TestHostOfRequests(t *testing.T) {
	const vpc = "bucket.vpce-1a2b.s3.eu-west-1.vpce.amazonaws.com"
	for parameters, want := range map[string]string{
		"":                                  "bucket.s3.dualstack.eu-west-1.amazonaws.com",
		"endpoint=https://s3.amazonaws.com": "bucket.s3.eu-west-1.amazonaws.com",

		"endpoint=https://s3.eu-west-1.amazonaws.com":                "bucket.s3.eu-west-1.amazonaws.com",
		"endpoint=https://s3.eu-west-1.amazonaws.com&pathStyle=true": "s3.eu-west-1.amazonaws.com",
		"endpoint=https://s3.dualstack.eu-west-1.amazonaws.com":      "bucket.s3.dualstack.eu-west-1.amazonaws.com",
		"endpoint=https://" + vpc:                                    "bucket." + vpc,
		"endpoint=https://minio.example:9000":                        "minio.example:9000",
		"endpoint=https://minio.example:9000&pathStyle=false":        "minio.example:9000",
	} {
		query, err := url.ParseQuery(parameters + "&region=eu-west-1")
		noError(t, err)
		store := openRedirected(t, query, func(w http.ResponseWriter, r *http.Request) {
			if r.Host != want {
				t.Errorf("%q: Host = %s, want %s", parameters, r.Host, want)
			}
			acceptUpload(w, r)
		})
		put(t, store, "manifest", "v")
	}
}

// Unless pathStyle is true, a server that rejects path-style addressing gets the bucket in the host name from then on.
// The rejected request may be an upload, or the request for the region.
func TestServerThatRequiresVirtualHosts(t *testing.T) {
	for parameters, wantAdvice := range map[string]string{
		"":                         "",
		"pathStyle=false":          "",
		"pathStyle=false&region=r": "",
		"pathStyle=true&region=r":  "remove pathStyle",
	} {
		query, err := url.ParseQuery(parameters + "&endpoint=https://cos.example")
		noError(t, err)
		var rejections atomic.Int64
		store := openRedirected(t, query, func(w http.ResponseWriter, r *http.Request) {
			content, _ := io.ReadAll(r.Body)
			switch {
			case r.Host != "bucket.cos.example":
				rejections.Add(1)
				reject(w, http.StatusForbidden, "PathStyleDomainForbidden")
			case r.URL.Query().Has("location"):
				fmt.Fprint(w, "<LocationConstraint/>")
			case r.URL.Path != "/small" || string(content) != "content":
				t.Errorf("%q: upload of %q to %s, want content to /small", parameters, content, r.URL.Path)
			}
		})

		upload := func() error { return store.Put(t.Context(), "small", strings.NewReader("content"), 7) }
		if wantAdvice != "" {
			wantError(t, upload(), wantAdvice)
			continue
		}
		noError(t, errors.Join(upload(), upload()))
		if got := rejections.Load(); got != 1 {
			t.Errorf("%q: the server rejected %d requests, want 1", parameters, got)
		}
	}
}

// Other rejections must not change the addressing. A server without virtual hosts would take the prefix for a bucket.
func TestOtherRejectionsKeepPathStyle(t *testing.T) {
	for _, code := range []string{"AccessDenied", "NoSuchBucket"} {
		parameters := url.Values{"endpoint": {"https://minio.example"}, "region": {"r"}}
		store := openRedirected(t, parameters, func(w http.ResponseWriter, r *http.Request) {
			if r.Host != "minio.example" {
				t.Errorf("after %s: Host = %s, want minio.example", code, r.Host)
			}
			reject(w, http.StatusForbidden, code)
		})
		for range 2 {
			wantError(t, store.Put(t.Context(), "small", strings.NewReader("v"), 1), code)
		}
	}
}
