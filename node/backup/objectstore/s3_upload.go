package objectstore

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"io"
	"net/http"
	"net/url"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"
)

// Put implements Store. It does not use minio-go's streaming upload, which does not overlap reading and sending, treats
// io.ErrUnexpectedEOF as the end of the stream, and rejects MD5 checksums for Google Cloud Storage.
func (b *bucket) Put(ctx context.Context, name string, content io.Reader, maxBytes int64) error {
	source, first, err := readFirstPart(content, maxBytes)
	if err != nil {
		return err
	}
	if source.isLast(first) {
		return b.explain("write", name, b.putWhole(ctx, name, first.Bytes(), b.putOptions()))
	}

	u := &upload{bucket: b, name: name}
	err = b.retry(ctx, isBusy, func() (err error) {
		u.id, err = b.core().NewMultipartUpload(ctx, b.name, b.key(name), b.putOptions())
		return err
	})
	if err != nil {
		return b.explain("write", name, err)
	}
	if err := u.send(ctx, first, source); err != nil {
		u.abort(ctx)
		return u.findCause(ctx, err)
	}
	return nil
}

// findCause returns the best available explanation for a failed upload. A server that rejects a part without reading it
// closes the connection, and its response may be lost. Without this check, a deleted bucket would look like an
// unreachable server.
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

// upload is a multipart upload in progress.
type upload struct {
	bucket *bucket
	name   string
	id     string
	parts  []minio.CompletePart // the parts that have been uploaded
	// encryption is nil unless the server requires the server-side encryption headers in every request.
	encryption encrypt.ServerSide
}

// request sends one of the upload's follow-up requests. Amazon S3 accepts the server-side encryption headers only in
// the request that starts an upload, but MinIO enforces a policy that requires them on every request. The headers are
// therefore only added after a request has been denied.
func (u *upload) request(ctx context.Context, send func(encrypt.ServerSide) error) error {
	attempt := func() error { return send(u.encryption) }
	err := u.bucket.retry(ctx, mayPass, attempt)
	mayLackHeaders := u.encryption == nil && u.bucket.encryption != nil
	if mayLackHeaders && responseOf(err).Code == "AccessDenied" {
		u.encryption = u.bucket.encryption
		// If the second attempt is rejected too, the denial had another cause, so keep the original error.
		if again := u.bucket.retry(ctx, mayPass, attempt); !isPermanent(again) {
			err = again
		}
	}
	return u.bucket.explain("write", u.name, err)
}

// send uploads first and the remaining parts from source, and completes the upload.
func (u *upload) send(ctx context.Context, first *part, source partReader) error {
	if err := source.sendAll(ctx, first, u.sendPart); err != nil {
		return err
	}

	b := u.bucket
	return u.request(ctx, func(encryption encrypt.ServerSide) error {
		options := minio.PutObjectOptions{ServerSideEncryption: encryption}
		_, err := b.core().CompleteMultipartUpload(ctx, b.name, b.key(u.name), u.id, u.parts, options)
		return err
	})
}

func (u *upload) sendPart(ctx context.Context, p *part) error {
	b := u.bucket
	key := b.key(u.name)
	number := len(u.parts) + 1

	return u.request(ctx, func(encryption encrypt.ServerSide) error {
		options := minio.PutObjectPartOptions{
			Md5Base64:            base64.StdEncoding.EncodeToString(p.md5),
			DisableContentSha256: true,
			CustomHeader:         http.Header{},
		}
		if encryption != nil {
			encryption.Marshal(options.CustomHeader) // minio-go ignores options.SSE for SSE-S3 and SSE-KMS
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

// abort deletes the uploaded parts, even if ctx is done.
func (u *upload) abort(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()

	b := u.bucket
	_ = b.core().AbortMultipartUpload(ctx, b.name, b.key(u.name), u.id) // if this fails, a lifecycle rule must clean up
}
