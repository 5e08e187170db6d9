package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// This file implements Get for both S3 and Azure. A large backup takes a long time to download, so an interrupted
// response is resumed with a range request instead of failing the restore.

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
	retry(ctx context.Context, isTransient func(error) bool, send func() error) error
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
	var first objectResponse
	err := s.retry(ctx, isBusy, func() (err error) {
		first, err = s.request(ctx, name, version, 0, "")
		return err
	})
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

func (d *download) Read(p []byte) (int, error) {
	if d.err != nil || len(p) == 0 {
		return 0, d.err
	}

	n, _ := d.readBody(p) // a response that has failed returns no more bytes, and is then resumed
	if n == 0 && !d.complete() {
		n, d.err = d.resume(p)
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

// resume repeats the request until it returns new bytes, or shows that the object is complete.
func (d *download) resume(p []byte) (n int, _ error) {
	cause := d.server.retry(d.ctx, mayPass, func() (err error) {
		n, err = d.readRest(p)
		return err
	})

	switch {
	case cause == nil:
		return n, nil
	case d.ctx.Err() != nil:
		return 0, d.server.explain("read", d.name, d.ctx.Err())
	case isPermanent(cause):
		return 0, d.server.explain("read", d.name, cause)
	}

	// Do not wrap the cause, because callers would interpret io.EOF or io.ErrUnexpectedEOF as a truncated object.
	return 0, fmt.Errorf("read %s: the download stops after %d bytes and cannot be continued: %s; "+
		"check the network and the server, and try again", d.server.url(d.name), d.offset, cause.Error())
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
