package grpclimit

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"

	"github.com/klauspost/compress/gzip"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// gzipMagic begins gzip's format (RFC 1952). No protocol buffer begins with it: 0x1f is a tag of an invalid type.
	gzipMagic = "\x1f\x8b"
	// gzipFramingBytes is the size of gzip's header and trailer. The last four bytes are the size of the content.
	gzipFramingBytes = 18
	// gzipReaderBytes is the memory of a decompressor: its window and its tables.
	gzipReaderBytes = 64 << 10
)

var errWrongSize = errors.New("the content is larger than the trailer says")

func isCompressed(encoded []byte) bool {
	return len(encoded) >= gzipFramingBytes && bytes.HasPrefix(encoded, []byte(gzipMagic))
}

// deferringDecompressor makes gRPC accept requests in gzip, but leaves them compressed. gRPC would decompress them
// before any interceptor, so without a permission or a reservation. Responses are not compressed.
type deferringDecompressor struct{}

// Type implements grpc.Decompressor.
func (deferringDecompressor) Type() string { return "gzip" }

// Do implements grpc.Decompressor.
func (deferringDecompressor) Do(r io.Reader) ([]byte, error) {
	compressed, err := io.ReadAll(r)
	if err == nil && !isCompressed(compressed) {
		err = gzip.ErrHeader
	}
	return compressed, err
}

// reserveContent reserves memory for the size that a request claims in its trailer, and returns that size. The request
// thus costs as much as one that arrives with this size. The caller releases it.
func (p payer) reserveContent(ctx context.Context, compressed []byte, maxBytes int) (size int64, err error) {
	size = int64(binary.LittleEndian.Uint32(compressed[len(compressed)-4:]))
	if size > int64(maxBytes) {
		return 0, status.Errorf(codes.ResourceExhausted, // gRPC's own message
			"grpc: received message after decompression larger than max %d", maxBytes)
	}

	if err := p.account.AwaitRequest(ctx, size); err != nil {
		return 0, err
	}
	return size, nil
}

// decompress returns the content of a request, which must have the given size. It must run in a turn, which bounds the
// number of decompressors.
func (p payer) decompress(compressed []byte, size int64) ([]byte, error) {
	p.account.PaceDecompression(int(size) + gzipReaderBytes)

	content, err := gunzip(compressed, size)
	if err != nil {
		return nil, status.Errorf(codes.Internal, "decompress the request: %v", err) // gRPC uses this code, too
	}
	return content, nil
}

// gunzip returns the content, which must have the given size.
func gunzip(compressed []byte, size int64) ([]byte, error) {
	r, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		return nil, err
	}
	r.Multistream(false)

	content := make([]byte, size)
	if _, err := io.ReadFull(r, content); err != nil {
		return nil, err
	}

	// Only a read at the end verifies the checksum.
	_, err = io.ReadFull(r, make([]byte, 1))
	if err == nil {
		return nil, errWrongSize
	}
	if !errors.Is(err, io.EOF) {
		return nil, err
	}
	return content, nil
}
