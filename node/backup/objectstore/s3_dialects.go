package objectstore

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"sync/atomic"

	"github.com/minio/minio-go/v7"
)

// dialectTransport translates three responses that real servers send, but that minio-go cannot handle and has no option
// for: a version listing with a tenant, a redirect to a newer AWS region, and a rejection of path-style addressing.
type dialectTransport struct {
	next http.RoundTripper
	// host is the endpoint's host name, which a request has unless its bucket is in the host name.
	host string
	// pathStyle is set if the user has asked for path-style addressing.
	pathStyle bool
	// virtualHosted is set once the server has rejected path-style addressing.
	virtualHosted atomic.Bool
}

// addressing tells minio-go where to put the bucket name. By default, it uses the host name only for the services that
// it knows. Any other server gets the bucket in the path until it objects, because a self-hosted server rarely has the
// DNS records and the certificate for BUCKET.HOST.
func (t *dialectTransport) addressing(url.URL, string) minio.BucketLookupType {
	switch {
	case t.pathStyle:
		return minio.BucketLookupPath
	case t.virtualHosted.Load():
		return minio.BucketLookupDNS
	}
	return minio.BucketLookupAuto
}

// tenantElement starts each version listing of Ceph RGW if the bucket belongs to a tenant. minio-go rejects a listing
// with an unknown element. Other unknown elements remain errors, because they could describe deleted objects.
var tenantElement = regexp.MustCompile(`<Tenant>[^<]*</Tenant>`)

func (t *dialectTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := t.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}

	rejected := response.StatusCode/100 == 4
	listsVersions := response.StatusCode == http.StatusOK && r.URL.Query().Has("versions")
	if !rejected && !listsVersions {
		return response, nil
	}

	body, err := io.ReadAll(io.LimitReader(response.Body, maxTranslatedBytes))
	if err := errors.Join(err, response.Body.Close()); err != nil {
		return nil, err
	}
	if rejected {
		body = t.translateRejection(r, response, body)
	} else {
		body = tenantElement.ReplaceAll(body, nil)
	}
	response.Body = io.NopCloser(bytes.NewReader(body))
	return response, nil
}

// maxTranslatedBytes exceeds a page of 1,000 versions with the longest keys. A response that is cut off at this limit
// is invalid XML, so it cannot be mistaken for a complete listing.
const maxTranslatedBytes = 16 << 20

// pathStyleRejections are the error codes of services that require the bucket in the host name.
var pathStyleRejections = []string{
	"PathStyleDomainForbidden",   // Tencent COS
	"SecondLevelDomainForbidden", // Alibaba OSS
	"VirtualHostDomainRequired",  // Huawei OBS
	"InvalidPathAccess",          // Volcengine TOS
	"PathStyleRequestNotAllowed", // CoreWeave
}

// wrongRegionCode is the error code of Amazon S3 if the bucket is in another region, which was opened after March 2019.
// The global endpoint does not serve such buckets, and does not even answer the request for their region. However, the
// error names the region, in a header or in its message.
const wrongRegionCode = "IllegalLocationConstraintException"

var regionInMessage = regexp.MustCompile(`\b[a-z]{2,}(-[a-z]+)+-[0-9]+\b`)

// translateRejection returns the body that minio-go should see for an error response, and may change its status.
func (t *dialectTransport) translateRejection(r *http.Request, response *http.Response, body []byte) []byte {
	var rejection struct{ Code, Message string }
	_ = xml.Unmarshal(body, &rejection) // any other body has no code, and stays as it is
	region := cmp.Or(response.Header.Get("X-Amz-Bucket-Region"), regionInMessage.FindString(rejection.Message))

	switch {
	case rejection.Code == wrongRegionCode && r.URL.Query().Has("location") && region != "":
		response.StatusCode = http.StatusOK
		return fmt.Appendf(nil, "<LocationConstraint>%s</LocationConstraint>", html.EscapeString(region))

	case slices.Contains(pathStyleRejections, rejection.Code) && !t.pathStyle && r.URL.Hostname() == t.host:
		// After this code, minio-go builds and signs the request again, and calls addressing for that.
		t.virtualHosted.Store(true)
		return fmt.Appendf(nil, "<Error><Code>RequestError</Code><Message>%s</Message></Error>", rejection.Code)
	}
	return body
}
