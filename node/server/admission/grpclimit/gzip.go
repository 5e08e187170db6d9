package grpclimit

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"github.com/klauspost/compress/gzip"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// gzipMagic is the start of gzip data (RFC 1952). No protobuf message starts with it, because 0x1f is a tag with an
	// invalid wire type.
	gzipMagic = "\x1f\x8b"
	// gzipFramingBytes is the size of the gzip header and trailer. The trailer ends with the uncompressed size, in four
	// bytes.
	gzipFramingBytes = 18
)

var errWrongSize = errors.New("the content is larger than the trailer says")

func isCompressed(encoded []byte) bool {
	return len(encoded) >= gzipFramingBytes && bytes.HasPrefix(encoded, []byte(gzipMagic))
}

// deferringDecompressor makes gRPC accept gzip requests, but leaves them compressed for call.decompress. gRPC itself
// would decompress them without reserving memory. Responses are not compressed.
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

// decompress returns the uncompressed request. It first reserves the size that the gzip trailer declares, so the
// request is charged as much as an uncompressed request of that size.
func (c *call) decompress(compressed []byte, reserve func(bytes int64) error) ([]byte, error) {
	size := int64(binary.LittleEndian.Uint32(compressed[len(compressed)-4:]))
	if size > int64(c.maxBytes) {
		return nil, c.account.LogRejection(status.Errorf(codes.ResourceExhausted, // the same message that gRPC uses
			"grpc: received message after decompression larger than max %d", c.maxBytes))
	}
	if err := c.account.CheckRequest(size); err != nil {
		return nil, err
	}
	if err := reserve(size); err != nil {
		return nil, err
	}

	content, err := gunzip(compressed, size)
	if err != nil {
		return nil, status.Errorf(codes.Internal, "decompress the request: %v", err) // the same code that gRPC uses
	}
	return content, nil
}

// gunzip decompresses data whose uncompressed size must be exactly size.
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

	// The reader verifies the checksum only when a read reaches the end of the data.
	_, err = io.ReadFull(r, make([]byte, 1))
	if err == nil {
		return nil, errWrongSize
	}
	if !errors.Is(err, io.EOF) {
		return nil, err
	}
	return content, nil
}
