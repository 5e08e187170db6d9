package objectstore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"io"
	"time"
)

// A long stream is uploaded in parts, each of which is buffered in memory. S3 allows 10,000 parts, and Azure allows
// 50,000 blocks.
const (
	minPartBytes = 8 << 20
	maxParts     = 9000
)

// abortTimeout is the time limit for cleaning up after a failed upload. It is shorter than a Pod's termination grace
// period.
const abortTimeout = 10 * time.Second

// part is one buffered part of an upload, with its MD5 checksum.
type part struct {
	*bytes.Buffer
	md5 []byte
}

// newPart returns a part whose buffer can read maxBytes without growing.
func newPart(maxBytes int64) *part {
	return &part{Buffer: bytes.NewBuffer(make([]byte, 0, maxBytes+bytes.MinRead))}
}

// partReader splits a stream into parts of partBytes.
type partReader struct {
	stream    io.Reader
	partBytes int64
}

// read fills p with the next part, which is shorter than partBytes only at the end of the stream. It computes the
// checksum while the data arrives, so that a throttled stream causes no CPU bursts that could delay members on the same
// node.
func (r partReader) read(p *part) error {
	p.Reset()
	sum := md5.New()
	_, err := p.ReadFrom(io.TeeReader(io.LimitReader(r.stream, r.partBytes), sum))
	p.md5 = sum.Sum(nil)
	return err
}

// readFirstPart chooses the part size for a stream of at most roughly maxBytes, and reads the first part.
func readFirstPart(stream io.Reader, maxBytes int64) (partReader, *part, error) {
	r := partReader{stream: stream, partBytes: max(minPartBytes, maxBytes/maxParts)}
	first := newPart(min(maxBytes, r.partBytes))
	return r, first, r.read(first)
}

// isLast reports whether the stream is known to end with p.
func (r partReader) isLast(p *part) bool { return int64(p.Len()) < r.partBytes }

// sendAll calls send for current and then for each remaining part, one at a time. It reads the next part while the
// previous part is being sent, so it holds two parts in memory.
func (r partReader) sendAll(ctx context.Context, current *part, send func(context.Context, *part) error) error {
	next := newPart(r.partBytes)
	for current.Len() > 0 {
		sent := make(chan error)
		go func() { sent <- send(ctx, current) }()
		readErr := r.read(next)
		sendErr := <-sent
		if err := cmp.Or(sendErr, readErr); err != nil {
			return err
		}
		current, next = next, current
	}
	return nil
}
