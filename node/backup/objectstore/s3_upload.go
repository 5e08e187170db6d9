package objectstore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"
)

// A stream is uploaded in parts, each from memory. S3 allows 10,000 parts.
const (
	minPartBytes = 8 << 20
	maxParts     = 9000
)

// abortTimeout bounds the cleanup after a failed upload. It is shorter than the time that a Pod has to stop.
const abortTimeout = 10 * time.Second

// Put reads the next part while it uploads the previous one, so it holds two parts in memory. It does not use the
// library's upload of streams, which alternates between reading and sending, takes io.ErrUnexpectedEOF for the end of
// the stream, and rejects an MD5 for Google Cloud Storage.
func (b *bucket) Put(ctx context.Context, name string, content io.Reader, maxBytes int64) error {
	source := partReader{stream: content, partBytes: max(minPartBytes, maxBytes/maxParts)}
	first := newPart(min(maxBytes, source.partBytes))
	if err := source.read(first); err != nil {
		return err
	}
	if int64(first.Len()) < source.partBytes {
		return b.explain("write", name, b.putWhole(ctx, name, first.Bytes(), b.putOptions()))
	}

	id, err := b.core().NewMultipartUpload(ctx, b.name, b.key(name), b.putOptions())
	if err != nil {
		return b.explain("write", name, err)
	}
	u := &upload{bucket: b, name: name, id: id}
	if err := u.send(ctx, first, source); err != nil {
		u.abort(ctx)
		return u.findCause(ctx, err)
	}
	return nil
}

// findCause returns the error of a failed upload. A server that rejects a part without reading it closes the
// connection, and its answer may be lost. A bucket that was deleted would then look like a server that cannot be
// reached.
func (u *upload) findCause(ctx context.Context, failure error) error {
	if _, broken := errors.AsType[*url.Error](failure); !broken {
		return failure
	}

	ctx, cancel := context.WithTimeout(ctx, abortTimeout)
	defer cancel()

	b := u.bucket
	if exists, err := b.client.BucketExists(ctx, b.name); exists || err != nil {
		return failure
	}
	return b.explain("write", u.name, minio.ErrorResponse{Code: "NoSuchBucket", Message: "The bucket no longer exists"})
}

// upload is a multipart upload that has begun.
type upload struct {
	bucket *bucket
	name   string
	id     string
	parts  []minio.CompletePart // those that are stored
	// encryption is nil unless the server demands the headers of server-side encryption in every request.
	encryption encrypt.ServerSide
}

// request sends a request that continues the upload. Amazon S3 accepts the headers of server-side encryption only when
// an upload begins, but MinIO applies a policy that demands them to every request. So they are added after a denial.
func (u *upload) request(send func(encrypt.ServerSide) error) error {
	err := send(u.encryption)
	mayLackHeaders := u.encryption == nil && u.bucket.encryption != nil
	if mayLackHeaders && responseOf(err).Code == "AccessDenied" {
		u.encryption = u.bucket.encryption
		// A rejection of the headers must not hide the denial, which then has another cause.
		if again := send(u.encryption); !isFinal(again) {
			err = again
		}
	}
	return u.bucket.explain("write", u.name, err)
}

// send uploads current and the rest of source, and completes the upload.
func (u *upload) send(ctx context.Context, current *part, source partReader) error {
	next := newPart(source.partBytes)
	for current.Len() > 0 {
		sent := make(chan error)
		go func() { sent <- u.sendPart(ctx, current) }()
		readErr := source.read(next)
		sendErr := <-sent
		if err := cmp.Or(sendErr, readErr); err != nil {
			return err
		}
		current, next = next, current
	}

	b := u.bucket
	return u.request(func(encryption encrypt.ServerSide) error {
		options := minio.PutObjectOptions{ServerSideEncryption: encryption}
		_, err := b.core().CompleteMultipartUpload(ctx, b.name, b.key(u.name), u.id, u.parts, options)
		return err
	})
}

func (u *upload) sendPart(ctx context.Context, p *part) error {
	b := u.bucket
	key := b.key(u.name)
	number := len(u.parts) + 1

	return u.request(func(encryption encrypt.ServerSide) error {
		options := minio.PutObjectPartOptions{Md5Base64: p.md5, DisableContentSha256: true, CustomHeader: http.Header{}}
		if encryption != nil {
			encryption.Marshal(options.CustomHeader) // the library ignores options.SSE for SSE-S3 and SSE-KMS
		}
		content := bytes.NewReader(p.Bytes())

		stored, err := b.core().PutObjectPart(ctx, b.name, key, u.id, number, content, content.Size(), options)
		if err != nil {
			return err
		}
		u.parts = append(u.parts, minio.CompletePart{PartNumber: number, ETag: stored.ETag})
		return nil
	})
}

// abort deletes the stored parts, even if ctx has ended.
func (u *upload) abort(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()

	b := u.bucket
	_ = b.core().AbortMultipartUpload(ctx, b.name, b.key(u.name), u.id) // otherwise a lifecycle rule must delete them
}

// part is a part of an upload, with its MD5 in base64.
type part struct {
	*bytes.Buffer
	md5 string
}

// newPart returns a part that can read maxBytes without growing.
func newPart(maxBytes int64) *part {
	return &part{Buffer: bytes.NewBuffer(make([]byte, 0, maxBytes+bytes.MinRead))}
}

// partReader divides a stream into parts.
type partReader struct {
	stream    io.Reader
	partBytes int64
}

// read replaces the content of p. It is shorter than partBytes only at the end of the stream. The sum is computed while
// the content arrives, so that a throttled stream causes no bursts of CPU time, which would delay members on the same
// node.
func (r partReader) read(p *part) error {
	p.Reset()
	sum := md5.New()
	_, err := p.ReadFrom(io.TeeReader(io.LimitReader(r.stream, r.partBytes), sum))
	p.md5 = base64.StdEncoding.EncodeToString(sum.Sum(nil))
	return err
}
