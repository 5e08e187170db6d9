package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"raftsman.dev/node/replication/wait"
)

// This file implements Get for both S3 and Azure. A large backup takes a long time to download, so an interrupted
// response is resumed with a range request instead of failing the restore.

// A download fails after maxResumes consecutive requests that return no new data, or after maxOutage without new data.
// The pause between requests starts at firstResumePause and doubles, so that the retries outlast a server restart.
const (
	maxResumes       = 8
	maxOutage        = 5 * time.Minute
	firstResumePause = 250 * time.Millisecond
)

// errReplaced aborts a download that would otherwise combine parts of two different objects.
var errReplaced = errors.New("the object was replaced during the download: check who else writes to the bucket")

// objectServer is the part of the S3 or Azure client that downloads need. The version "" selects the current version.
// request and stat return the client library's errors unchanged.
type objectServer interface {
	// request downloads an object, starting at offset. If etag is not "", the object's ETag must match it.
	request(ctx context.Context, name, version string, offset int64, etag string) (objectResponse, error)
	stat(ctx context.Context, name, version string) (objectInfo, error)
	// isListed reports whether a listing succeeds and contains the named object.
	isListed(ctx context.Context, name string) bool
	// explain adds the operation, the object's URL and advice to a library error. It returns nil if err is nil.
	explain(verb, name string, err error) error
	url(name string) string
	pauseBeforeResume() time.Duration
}

// objectInfo identifies the content of an object.
type objectInfo struct {
	size     int64 // -1 if it is unknown
	etag     string
	modified time.Time
}

// objectResponse is a successful response to a download request.
type objectResponse struct {
	objectInfo
	contentRange string
	body         io.ReadCloser
}

func (r *remote) pauseBeforeResume() time.Duration { return r.resumePause }

// get implements Store.Get.
//
// Every server has its own error codes for problems with a single object, so get determines experimentally whether to
// return ErrInaccessible. An object is inaccessible if the server rejects the download both before and after a
// successful listing that contains the object. With wrong credentials, the listing fails too. After an outage that has
// just ended, the second download succeeds.
func get(ctx context.Context, s objectServer, name string) (io.ReadCloser, error) {
	object, err := openVersion(ctx, s, name, "")
	if !mayConcernObject(err) || !s.isListed(ctx, name) {
		return object, s.explain("read", name, err)
	}

	object, err = openVersion(ctx, s, name, "")
	if mayConcernObject(err) {
		return nil, inaccessibleError{s.explain("read", name, err)}
	}
	return object, s.explain("read", name, err)
}

// mayConcernObject reports whether err could be specific to one object. That is the case if the server rejected the
// request for a reason other than a missing object, a timeout or throttling. Some servers return status 500 for an
// object that they cannot decrypt or reassemble.
func mayConcernObject(err error) bool {
	status, code := statusAndCode(err)
	transient := code == "RequestTimeout" || code == "OperationTimedOut" || strings.Contains(code, "Throttl")
	missing := code == "NoSuchKey" || code == "BlobNotFound"
	refused := isPermanent(err) || status == http.StatusInternalServerError
	return refused && !transient && !missing
}

// openVersion opens the given version of an object. "" selects the current version. It returns library errors
// unchanged.
func openVersion(ctx context.Context, s objectServer, name, version string) (io.ReadCloser, error) {
	first, err := s.request(ctx, name, version, 0, "")
	if err != nil {
		return nil, err
	}
	return &download{
		ctx:     ctx,
		server:  s,
		name:    name,
		version: version,
		info:    first.objectInfo,
		body:    first.body,
	}, nil
}

// download is the reader for an object. If a response ends early or stalls, it requests the remaining bytes.
type download struct {
	ctx     context.Context
	server  objectServer
	name    string
	version string
	// info comes from the first response.
	info   objectInfo
	body   io.ReadCloser
	offset int64 // number of bytes that Read has returned
	err    error // once set, Read always returns it
}

func (d *download) Read(p []byte) (n int, err error) {
	if d.err != nil || len(p) == 0 {
		return 0, d.err
	}

	n, err = d.readBody(p)
	if n == 0 && !d.complete() {
		n, d.err = d.resume(p, err)
	}
	if d.err == nil && d.complete() {
		d.err = io.EOF
	}
	return n, d.err
}

func (d *download) Close() error {
	d.err = http.ErrBodyReadAfterClose
	return d.body.Close()
}

func (d *download) complete() bool { return d.offset == d.info.size }

// readBody reads at least one byte from the current response, or returns an error.
func (d *download) readBody(p []byte) (int, error) {
	n, err := io.ReadAtLeast(d.body, p, 1)
	d.offset += int64(n)
	return n, err
}

// resume repeats the request until it returns new bytes, or shows that the object is complete. cause is the error that
// ended the last response.
func (d *download) resume(p []byte, cause error) (n int, err error) {
	deadline := time.Now().Add(maxOutage)
	pause := time.Duration(0)

	for attempt := 0; attempt < maxResumes && time.Now().Before(deadline); attempt++ {
		if wait.Sleep(d.ctx, pause) != nil || d.ctx.Err() != nil {
			return 0, d.server.explain("read", d.name, d.ctx.Err())
		}
		pause = max(2*pause, d.server.pauseBeforeResume())

		n, cause = d.readRest(p)
		if cause == nil {
			return n, nil
		}
		if isPermanent(cause) {
			return 0, d.server.explain("read", d.name, cause)
		}
	}

	// Do not wrap the cause, because callers would interpret io.EOF or io.ErrUnexpectedEOF as a truncated object.
	return 0, fmt.Errorf("read %s: the download stops after %d bytes and cannot be continued: %s; "+
		"check the network and the server, and try again", d.server.url(d.name), d.offset, cause.Error())
}

// isPermanent reports whether retrying the request would produce the same error.
func isPermanent(err error) bool {
	status, _ := statusAndCode(err)
	temporary := status == http.StatusRequestTimeout || status == http.StatusTooManyRequests
	rejected := status/100 == 4 && !temporary
	return rejected || errors.Is(err, errReplaced)
}

// readRest requests the rest of the object, and reads from the new response.
func (d *download) readRest(p []byte) (int, error) {
	_ = d.body.Close() // it has already failed or ended
	if err := d.learnSize(); err != nil || d.complete() {
		return 0, err
	}

	rest, err := d.server.request(d.ctx, d.name, d.version, d.offset, d.info.etag)
	if status, _ := statusAndCode(err); status == http.StatusPreconditionFailed {
		return 0, errReplaced
	}
	if err != nil {
		return 0, err
	}
	d.body = rest.body

	if !d.isSame(rest.objectInfo) { // the server ignored If-Match
		return 0, errReplaced
	}
	if err := d.skipToOffset(rest.contentRange); err != nil {
		return 0, err
	}
	return d.readBody(p)
}

// learnSize requests the object's size if the first response did not include it. The end of such a response does not
// prove that the object is complete, because a proxy may end it early without an error.
func (d *download) learnSize() error {
	if d.info.size >= 0 {
		return nil
	}

	info, err := d.server.stat(d.ctx, d.name, d.version)
	switch {
	case err != nil:
		return err
	case !d.isSame(info):
		return errReplaced
	case info.size < 0:
		return errors.New("the server does not report the size of the object")
	}
	d.info.size = info.size
	return nil
}

// isSame reports whether a later response refers to the same content as the first response.
func (d *download) isSame(later objectInfo) bool {
	if d.info.etag == "" {
		return later.modified.Equal(d.info.modified)
	}
	return later.etag == d.info.etag
}

// skipToOffset checks the range of a response. If the server ignored the Range header, it discards the bytes that were
// already read.
func (d *download) skipToOffset(contentRange string) error {
	if contentRange == "" {
		_, err := io.CopyN(io.Discard, d.body, d.offset)
		return err
	}
	if !strings.HasPrefix(contentRange, fmt.Sprintf("bytes %d-", d.offset)) {
		return fmt.Errorf("the server has sent the wrong range %q", contentRange)
	}
	return nil
}
