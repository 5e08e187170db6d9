package objectstore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

var s3Parameters = []string{
	"endpoint", "region", "pathStyle", "ca", "credentials", "lockMode", "lockDays", "sse", "kmsKeyID",
}

// bucket is a Store in Amazon S3 or an S3-compatible server. It uses the minio-go client library.
type bucket struct {
	remote
	client     *minio.Client
	provider   credentials.Provider
	lockMode   minio.RetentionMode
	lockPeriod time.Duration // 0 without Object Lock
	// encryption is nil if uploads rely on the bucket's default server-side encryption.
	encryption encrypt.ServerSide

	// unconditional is set once the server has rejected a conditional write, but accepted the same write without the
	// condition.
	unconditional atomic.Bool
}

func openS3(location string) (*bucket, error) {
	r, query, err := parseRemote(location, "s3://BUCKET/PREFIX", s3Parameters)
	if err != nil {
		return nil, err
	}

	b := &bucket{remote: r}
	if err := b.configure(query); err != nil {
		return nil, fmt.Errorf("location %s: %w", b, err)
	}
	return b, nil
}

// configure applies the location's query parameters (see the package documentation).
func (b *bucket) configure(query url.Values) (err error) {
	if query.Has("lockMode") || query.Has("lockDays") {
		b.lockMode = minio.RetentionMode(strings.ToUpper(query.Get("lockMode")))
		days, err := strconv.ParseUint(query.Get("lockDays"), 10, 16)
		if err != nil || days == 0 || !b.lockMode.IsValid() {
			return errors.New("set lockMode to governance or compliance, and lockDays to a positive number")
		}
		b.lockPeriod = time.Duration(days) * 24 * time.Hour
	}

	b.encryption, err = parseEncryption(query.Get("sse"), query.Get("kmsKeyID"))
	if err != nil {
		return err
	}

	b.provider = credentialsIn(query.Get("credentials"))
	b.client, err = b.newClient(query)
	return err
}

// parseEncryption returns the server-side encryption to request for uploads, or nil for none.
func parseEncryption(algorithm, keyID string) (encrypt.ServerSide, error) {
	switch {
	case algorithm == "aws:kms":
		return encrypt.NewSSEKMS(keyID, nil)
	case keyID != "":
		return nil, errors.New("kmsKeyID is only for SSE-KMS: set sse to aws:kms, or remove kmsKeyID")
	case algorithm == "AES256":
		return encrypt.NewSSE(), nil
	case algorithm == "":
		return nil, nil
	}
	return nil, fmt.Errorf("sse is %q: set it to AES256 or aws:kms", algorithm)
}

// newClient creates a client from the location's query parameters.
func (b *bucket) newClient(query url.Values) (*minio.Client, error) {
	endpoint, err := url.Parse(cmp.Or(query.Get("endpoint"), "https://s3.amazonaws.com"))
	if err != nil || !validEndpoint(endpoint) || len(endpoint.Path) > 1 {
		// Do not quote the endpoint, because it may contain credentials.
		return nil, errors.New("the endpoint is not valid: " +
			"write it as https://HOST or https://HOST:PORT, without credentials")
	}
	if err := checkGoogle(endpoint, query); err != nil {
		return nil, err
	}
	secure := endpoint.Scheme == "https"

	pathStyle, err := parsePathStyle(query.Get("pathStyle"))
	if err != nil {
		return nil, err
	}
	transport, err := b.newTransport(secure, query.Get("ca"))
	if err != nil {
		return nil, err
	}

	creds := credentials.New(b.provider)
	dialects := &dialectTransport{next: transport, host: endpoint.Hostname(), pathStyle: pathStyle}
	if s3utils.IsGoogleEndpoint(*endpoint) {
		dialects.next = googleTransport{next: transport, credentials: creds}
	}

	client, err := minio.New(endpoint.Host, &minio.Options{
		Secure:             secure,
		Region:             query.Get("region"),
		Creds:              creds,
		BucketLookupViaURL: dialects.addressing,
		Transport:          dialects,
		MaxRetries:         maxAttempts,
	})
	if err != nil {
		return nil, err
	}

	// minio-go would replace any AWS endpoint with its dual-stack name, which bypasses the private DNS name of a VPC
	// endpoint. Keep that only as the default, because it also works in IPv6-only networks.
	client.SetS3EnableDualstack(query.Get("endpoint") == "" || strings.Contains(endpoint.Host, "dualstack"))
	return client, nil
}

func parsePathStyle(style string) (bool, error) {
	switch style {
	case "true":
		return true, nil
	case "false", "":
		return false, nil
	}
	return false, fmt.Errorf("pathStyle is %q: set it to true or false", style)
}

func (b *bucket) LockPeriod() time.Duration { return b.lockPeriod }

// putOptions returns the options for all uploads. It sends an MD5 checksum, which Object Lock requires, and which all
// S3 implementations accept, unlike newer checksums. It disables minio-go's automatic multipart uploads, which would
// drop the condition of PutIfAbsent.
func (b *bucket) putOptions() minio.PutObjectOptions {
	o := minio.PutObjectOptions{SendContentMd5: true, DisableContentSha256: true, DisableMultipart: true}
	o.ServerSideEncryption = b.encryption
	if b.lockPeriod > 0 {
		o.Mode = b.lockMode
		o.RetainUntilDate = time.Now().Add(b.lockPeriod).UTC()
	}
	return o
}

// PutIfAbsent implements Store. It checks whether the object exists before it writes, because some servers ignore
// If-None-Match on writes, and others reject it. On all other servers, that condition makes the call atomic.
func (b *bucket) PutIfAbsent(ctx context.Context, name string, content []byte) error {
	exists, checkErr := b.exists(ctx, name)
	if exists {
		return fmt.Errorf("write %s: %w", b.url(name), ErrExists)
	}
	mayOnlyWrite := responseOf(checkErr).Code == "AccessDenied" // write-only credentials rely on the condition alone
	if checkErr != nil && !mayOnlyWrite {
		return b.explain("write", name, checkErr)
	}

	if !b.unconditional.Load() {
		if err := b.putConditionally(ctx, name, content); !b.mayRejectCondition(err) {
			return b.explain("write", name, err)
		}
	}

	// The server does not support the condition. Write without it, but only if the object is known not to exist.
	if checkErr != nil {
		return b.explain("write", name, checkErr)
	}
	if err := b.putWhole(ctx, name, content, b.putOptions()); err != nil {
		return b.explain("write", name, err)
	}
	b.unconditional.Store(true)
	return nil
}

func (b *bucket) IsExclusive(ctx context.Context, name string) (bool, error) {
	if b.unconditional.Load() {
		return false, nil
	}

	return rejectsOverwrite(func() error {
		err := b.putConditionally(ctx, name, nil)
		if b.mayRejectCondition(err) { // this error has other causes too, which a write without the condition reveals
			err = b.putWhole(ctx, name, nil, b.putOptions())
		}
		return b.explain("write", name, err)
	})
}

// putConditionally uploads an object on the condition that it does not exist. It returns minio-go's errors unchanged.
//
// Amazon S3 answers 409 if another request for the same name is in progress. That request may still fail, so only
// another attempt shows whether the name is taken.
func (b *bucket) putConditionally(ctx context.Context, name string, content []byte) error {
	options := b.putOptions()
	options.SetMatchETagExcept("*")

	isConflict := func(err error) bool {
		return slices.Contains([]string{"ConditionalRequestConflict", "OperationAborted"}, responseOf(err).Code)
	}
	return b.retry(ctx, isConflict, func() error { return b.putWhole(ctx, name, content, options) })
}

// exists reports whether the object exists, and returns minio-go's errors unchanged. It uses GET, because a HEAD
// response contains no error code.
func (b *bucket) exists(ctx context.Context, name string) (bool, error) {
	object, err := openVersion(ctx, b, name, "")
	if responseOf(err).Code == "NoSuchKey" {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, object.Close()
}

// mayRejectCondition reports whether a conditional write may have failed because the server does not support the
// condition. It excludes transient errors, because a single match disables the condition permanently.
func (b *bucket) mayRejectCondition(err error) bool {
	unspecific := []string{"InvalidArgument", "InvalidRequest", "BadRequest", "400 Bad Request", "NoSuchKey"}
	if s3utils.IsGoogleEndpoint(*b.client.EndpointURL()) { // the condition comes with a signature of its own
		unspecific = append(unspecific, "SignatureDoesNotMatch", "MalformedSecurityHeader", "ExcessHeaderValues")
	}
	return isUnsupported(err) || slices.Contains(unspecific, responseOf(err).Code)
}

// isUnsupported reports whether the server responded that it does not implement a feature.
func isUnsupported(err error) bool {
	response := responseOf(err)
	codes := []string{"NotImplemented", "NotSupported", "UnsupportedHeader", "UnsupportedOperation"}
	return response.StatusCode == http.StatusNotImplemented || slices.Contains(codes, response.Code)
}

// responseOf returns the server's response from a minio-go error, or the zero value if there is none.
func responseOf(err error) minio.ErrorResponse {
	response, _ := errors.AsType[minio.ErrorResponse](err)
	return response
}

// putWhole uploads an object in a single request. It returns minio-go's errors unchanged.
func (b *bucket) putWhole(ctx context.Context, name string, content []byte, options minio.PutObjectOptions) error {
	return b.retry(ctx, isBusy, func() error {
		_, err := b.client.PutObject(ctx, b.name, b.key(name), bytes.NewReader(content), int64(len(content)), options)
		return err
	})
}

// core returns minio-go's low-level API for individual requests.
func (b *bucket) core() minio.Core { return minio.Core{Client: b.client} }

func (b *bucket) List(ctx context.Context, dir string) ([]Object, error) { return collect(ctx, b, dir) }

func (b *bucket) Each(ctx context.Context, dir string, visit func(Object)) error {
	return b.EachAfter(ctx, dir, "", visit)
}

func (b *bucket) EachAfter(ctx context.Context, dir, after string, visit func(Object)) error {
	prefix := b.prefixOf(dir)
	if strings.HasPrefix(prefix, "../") { // outside the bucket
		return nil
	}

	options := minio.ListObjectsOptions{Prefix: prefix}
	if after != "" {
		options.StartAfter = prefix + after
	}
	for o := range b.client.ListObjectsIter(ctx, b.name, options) {
		if o.Err != nil {
			return b.explainAccess("list", dir, o.Err)
		}
		name, isDir := strings.CutSuffix(strings.TrimPrefix(o.Key, prefix), "/")
		if name <= after { // which includes a placeholder object for the directory itself
			continue
		}
		visit(Object{Name: name, IsDir: isDir, Bytes: o.Size, Modified: o.LastModified})
	}

	// minio-go ends a canceled listing without an error.
	return b.explain("list", dir, ctx.Err())
}

func (b *bucket) Delete(ctx context.Context, name string) error {
	err := b.client.RemoveObject(ctx, b.name, b.key(name), minio.RemoveObjectOptions{})
	if responseOf(err).Code == "NoSuchKey" { // returned by Google Cloud Storage, whereas S3 reports success
		return nil
	}
	return b.explainAccess("delete", name, err)
}

// explainAccess is like explain, but wraps ErrInaccessible if a policy or a lock denied the request for this particular
// name.
func (b *bucket) explainAccess(verb, name string, err error) error {
	denials := []string{"AccessDenied", "ObjectLocked", "RetentionPolicyNotMet", "ObjectUnderActiveHold"}
	if slices.Contains(denials, responseOf(err).Code) {
		return inaccessibleError{b.explain(verb, name, err)}
	}
	return b.explain(verb, name, err)
}

// remedies maps S3 error codes to advice for the user.
var remedies = map[string]string{
	"InvalidAccessKeyId":           "correct the credentials",
	"XAdminUserNotFound":           "correct the credentials",
	"SignatureDoesNotMatch":        "correct the credentials",
	"InvalidSecurity":              "correct the credentials",
	"ExpiredToken":                 "renew the credentials",
	"AccessDenied":                 "use credentials that may list the bucket, and get, put and delete its objects",
	"InvalidObjectState":           "restore the object from cold storage",
	"RetentionPolicyNotMet":        "keep backups for at least the retention period of the bucket",
	"ObjectUnderActiveHold":        "release the hold on the object",
	"NoSuchBucket":                 "create the bucket, or correct its name",
	"NoSuchUpload":                 "try again, and check that no lifecycle rule aborts running uploads",
	"ConditionalRequestConflict":   "try again",
	"RequestTimeTooSkewed":         "correct the clock of this machine",
	"AuthorizationHeaderMalformed": "correct the region",
	"PermanentRedirect":            "correct the region or the endpoint",
	wrongRegionCode:                "set region to the bucket's region",
	"QuotaExceeded":                "free space in the bucket, or keep fewer backups",
	"XMinioStorageFull":            "free space in the bucket, or keep fewer backups",
	"InsufficientStorage":          "free space in the bucket, or keep fewer backups",
}

// remedy returns advice for an error response.
func remedy(response minio.ErrorResponse) string {
	// Match the message, because the code for a bucket without Object Lock is shared by many other errors.
	if strings.Contains(strings.ReplaceAll(response.Message, " ", ""), "missingObjectLockConfiguration") {
		return "enable Object Lock for the bucket, or do not request a lock"
	}
	if strings.Contains(strings.ToUpper(response.Code), "KMS") {
		return "check that the KMS key is enabled, and that the credentials may use it"
	}
	if slices.Contains(pathStyleRejections, response.Code) {
		return "remove pathStyle, and use an endpoint without the bucket's name"
	}
	if isBusy(response) {
		return "the server is overloaded or unavailable: try again later"
	}
	return cmp.Or(remedies[response.Code], "check the bucket's settings, its free space, and the log of the server")
}

// uploadRemedy is like remedy for an upload. A bucket policy that requires server-side encryption produces a plain
// AccessDenied, so the advice mentions both possible causes.
func (b *bucket) uploadRemedy(response minio.ErrorResponse) string {
	switch {
	case response.Code != "AccessDenied":
		return remedy(response)
	case b.encryption == nil:
		return remedy(response) + "; if the bucket requires server-side encryption, " +
			"set serverSideEncryption in the target, or sse in the URL"
	}
	return remedy(response) + "; also check that the bucket's policy allows this server-side encryption, " +
		"and that the credentials may use its KMS key, if it has one"
}

// explain adds the operation, the object's URL and advice to err. It returns nil if err is nil.
func (b *bucket) explain(verb, name string, err error) error {
	if err == nil {
		return nil
	}

	what := verb + " " + b.url(name)
	response, answered := errors.AsType[minio.ErrorResponse](err)

	switch {
	case response.Code == "NoSuchKey":
		return fmt.Errorf("%s: %w", what, ErrNotFound)
	case response.Code == "PreconditionFailed":
		return fmt.Errorf("%s: %w", what, ErrExists)
	case answered:
		message := strings.TrimSuffix(response.Error(), ".")
		advice := remedy(response)
		if verb == "write" {
			advice = b.uploadRemedy(response)
		}
		return fmt.Errorf("%s: %s (%s); %s", what, message, response.Code, advice)
	}
	return explainUnanswered(what, err)
}
