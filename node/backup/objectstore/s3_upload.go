package objectstore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"io"
	"time"

	"github.com/minio/minio-go/v7"
)

// A stream is uploaded in parts, each from memory. S3 allows 10,000 parts.
const (
	minPartBytes = 8 << 20
	maxParts     = 9000
)

// abortTimeout bounds the cleanup after a failed upload. It is shorter than the time that a Pod has to stop.
const abortTimeout = 10 * time.Second

// Put reads the next part while it uploads the previous one, so it holds two parts in memory. It does not use the library's
// upload of streams, which alternates between reading and sending, takes io.ErrUnexpectedEOF for the end of the stream, and
// rejects an MD5 for Google Cloud Storage.
func (b *bucket) Put(ctx context.Context, name string, content io.Reader, maxBytes int64) error {
	source := partReader{content, max(minPartBytes, maxBytes/maxParts)}
	first := newPart(min(maxBytes, source.partBytes))
	if err := source.read(first); err != nil {
		return err
	}
	if int64(first.Len()) < source.partBytes {
		_, err := b.client.PutObject(ctx, b.name, b.key(name), bytes.NewReader(first.Bytes()), int64(first.Len()), b.putOptions())
		return b.explain("write", name, err)
	}
	core := minio.Core{Client: b.client}
	id, err := core.NewMultipartUpload(ctx, b.name, b.key(name), b.putOptions())
	if err != nil {
		return b.explain("write", name, err)
	}
	if err = b.putParts(ctx, name, id, first, source); err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()
		_ = core.AbortMultipartUpload(ctx, b.name, b.key(name), id) // otherwise a lifecycle rule must delete the parts
	}
	return err
}

// putParts uploads current and the rest of source, and completes the upload.
func (b *bucket) putParts(ctx context.Context, name, id string, current *part, source partReader) error {
	core, next := minio.Core{Client: b.client}, newPart(source.partBytes)
	var parts []minio.CompletePart
	for ; current.Len() > 0; current, next = next, current {
		sent := make(chan error)
		go func(p *part) {
			options := minio.PutObjectPartOptions{Md5Base64: p.md5, DisableContentSha256: true}
			stored, err := core.PutObjectPart(ctx, b.name, b.key(name), id, len(parts)+1, bytes.NewReader(p.Bytes()), int64(p.Len()), options)
			parts = append(parts, minio.CompletePart{PartNumber: len(parts) + 1, ETag: stored.ETag})
			sent <- b.explain("write", name, err)
		}(current)
		readErr := source.read(next)
		if err := cmp.Or(<-sent, readErr); err != nil {
			return err
		}
	}
	_, err := core.CompleteMultipartUpload(ctx, b.name, b.key(name), id, parts, minio.PutObjectOptions{})
	return b.explain("write", name, err)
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

// read replaces the content of p. It is shorter than partBytes only at the end of the stream. The sum is computed while the
// content arrives, so that a throttled stream causes no bursts of CPU time, which would delay members on the same node.
func (r partReader) read(p *part) error {
	p.Reset()
	sum := md5.New()
	_, err := p.ReadFrom(io.TeeReader(io.LimitReader(r.stream, r.partBytes), sum))
	p.md5 = base64.StdEncoding.EncodeToString(sum.Sum(nil))
	return err
}
