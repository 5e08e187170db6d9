package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"raftsman.dev/node/replication/wait"
)

// A download fails after maxResumes requests in a row that bring no new byte, or after maxOutage without a new byte.
// The pause between the requests begins with firstResumePause and doubles, so they outlast a restart of the server.
const (
	maxResumes       = 8
	maxOutage        = 5 * time.Minute
	firstResumePause = 250 * time.Millisecond
)

// errReplaced ends a download, which would otherwise join the parts of two objects.
var errReplaced = errors.New("the object was replaced during the download: check who else writes to the bucket")

// Get finds out by trial whether an error concerns only the object, because every server has codes of its own for that.
// The object is inaccessible if it is refused both before and after a listing that shows it. With wrong credentials the
// listing fails too, and after an outage that has just ended the second request succeeds.
func (b *bucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	object, err := b.openVersion(ctx, name, "")
	if !mayConcernObject(err) || !b.lists(ctx, name) {
		return object, b.explain("read", name, err)
	}

	object, err = b.openVersion(ctx, name, "")
	if mayConcernObject(err) {
		return nil, inaccessibleError{b.explain("read", name, err)}
	}
	return object, b.explain("read", name, err)
}

// mayConcernObject reports whether the server has refused a request, other than for a missing object or for its load.
// Some servers answer with status 500 for an object that they cannot decrypt or reassemble.
func mayConcernObject(err error) bool {
	response := responseOf(err)
	passing := response.Code == "RequestTimeout" || strings.Contains(response.Code, "Throttl")
	refused := isFinal(err) || response.StatusCode == http.StatusInternalServerError
	return refused && !passing && response.Code != "NoSuchKey"
}

// lists reports whether the bucket can be listed, and shows an object.
func (b *bucket) lists(ctx context.Context, name string) bool {
	key := b.key(name)
	for o := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: key}) {
		if o.Err != nil || o.Key == key {
			return o.Err == nil
		}
	}
	return false
}

// openVersion opens a version of an object; "" is the current one. It returns the errors of the library.
func (b *bucket) openVersion(ctx context.Context, name, version string) (io.ReadCloser, error) {
	body, info, _, err := b.core().GetObject(ctx, b.name, b.key(name), minio.GetObjectOptions{VersionID: version})
	if err != nil {
		return nil, err
	}
	return &download{
		ctx:     ctx,
		bucket:  b,
		name:    name,
		version: version,
		info:    info,
		body:    body,
	}, nil
}

// download reads an object. If a response ends early or stalls, it requests the rest.
type download struct {
	ctx     context.Context
	bucket  *bucket
	name    string
	version string
	// info is from the first response. Its Size is -1 while it is unknown.
	info   minio.ObjectInfo
	body   io.ReadCloser
	offset int64 // bytes that Read has returned
	err    error // final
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

func (d *download) complete() bool { return d.offset == d.info.Size }

// readBody reads at least one byte of the current response, or returns why it cannot.
func (d *download) readBody(p []byte) (int, error) {
	n, err := io.ReadAtLeast(d.body, p, 1)
	d.offset += int64(n)
	return n, err
}

// resume repeats requests until one brings new bytes, or shows that there are no more. cause has ended the last one.
func (d *download) resume(p []byte, cause error) (n int, err error) {
	deadline := time.Now().Add(maxOutage)
	pause := time.Duration(0)

	for attempt := 0; attempt < maxResumes && time.Now().Before(deadline); attempt++ {
		if wait.Sleep(d.ctx, pause) != nil || d.ctx.Err() != nil {
			return 0, d.bucket.explain("read", d.name, d.ctx.Err())
		}
		pause = max(2*pause, d.bucket.resumePause)

		n, cause = d.readRest(p)
		if cause == nil {
			return n, nil
		}
		if isFinal(cause) {
			return 0, d.bucket.explain("read", d.name, cause)
		}
	}

	// The cause is not wrapped, because callers would take io.EOF or io.ErrUnexpectedEOF for a short object.
	return 0, fmt.Errorf("read %s: the download stops after %d bytes and cannot be continued: %s; "+
		"check the network and the server, and try again", d.bucket.url(d.name), d.offset, cause.Error())
}

// isFinal reports whether the same request would fail again.
func isFinal(err error) bool {
	status := responseOf(err).StatusCode
	temporary := status == http.StatusRequestTimeout || status == http.StatusTooManyRequests
	rejected := status/100 == 4 && !temporary
	return rejected || errors.Is(err, errReplaced)
}

// readRest replaces the response by one for the rest of the object, and reads from it.
func (d *download) readRest(p []byte) (int, error) {
	_ = d.body.Close() // it has failed or ended
	if err := d.learnSize(); err != nil || d.complete() {
		return 0, err
	}

	options := minio.GetObjectOptions{VersionID: d.version}
	options.Set("Range", fmt.Sprintf("bytes=%d-", d.offset))
	_ = options.SetMatchETag(d.info.ETag) // fails only for a server without ETags

	b := d.bucket
	body, info, header, err := b.core().GetObject(d.ctx, b.name, b.key(d.name), options)
	if responseOf(err).StatusCode == http.StatusPreconditionFailed {
		return 0, errReplaced
	}
	if err != nil {
		return 0, err
	}
	d.body = body

	if !d.isSame(info) { // the server has ignored If-Match
		return 0, errReplaced
	}
	if err := d.skipToOffset(header.Get("Content-Range")); err != nil {
		return 0, err
	}
	return d.readBody(p)
}

// learnSize requests the size if the first response had none. The end of such a response proves nothing, because a
// proxy may end it early without an error.
func (d *download) learnSize() error {
	if d.info.Size >= 0 {
		return nil
	}

	b := d.bucket
	info, err := b.client.StatObject(d.ctx, b.name, b.key(d.name), minio.StatObjectOptions{VersionID: d.version})
	switch {
	case err != nil:
		return err
	case !d.isSame(info):
		return errReplaced
	case info.Size < 0:
		return errors.New("the server does not report the size of the object")
	}
	d.info.Size = info.Size
	return nil
}

// isSame reports whether a later response is about the same content as the first one.
func (d *download) isSame(later minio.ObjectInfo) bool {
	if d.info.ETag == "" {
		return later.LastModified.Equal(d.info.LastModified)
	}
	return later.ETag == d.info.ETag
}

// skipToOffset discards the beginning of a response whose server has ignored the range.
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
