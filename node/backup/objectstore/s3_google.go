package objectstore

import (
	"errors"
	"net/url"

	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// Google Cloud Storage is supported as an S3 server, through its XML API and an HMAC key. No test has run against the
// real service. Instead, TestRequestsToGoogle pins all requests, so that any new request can be compared with Google's
// documentation first. Google differs from S3 in these ways:
//
//   - Its x-goog headers cannot be mixed with the x-amz headers of the S3 signature. We send them only in conditional
//     writes (googleTransport), and do not use Google's own versioning.
//   - If-None-Match applies only to reads, and writes need x-goog-if-generation-match.
//   - A version listing has a different format, with generations and without delete markers. hasNoVersions treats such
//     a bucket as unversioned.
//   - The SSE-S3 and SSE-KMS headers are ignored. checkGoogle therefore rejects SSE-KMS.
//   - Deleting a missing object fails with NoSuchKey, which Delete ignores.
//   - Deleting a retained object fails with a special code, whereas S3 would add a delete marker. Delete returns
//     ErrInaccessible, so that pruning continues with the other objects.

// checkGoogle returns an error for parameters that Google Cloud Storage would silently ignore. SSE-S3 is allowed,
// because Google always encrypts with AES-256 anyway.
func checkGoogle(endpoint *url.URL, query url.Values) error {
	if s3utils.IsGoogleEndpoint(*endpoint) && query.Get("sse") == "aws:kms" {
		return errors.New("SSE-KMS has no effect on Google Cloud Storage: " +
			"remove sse and kmsKeyID, and set a default Cloud KMS key on the bucket")
	}
	return nil
}
