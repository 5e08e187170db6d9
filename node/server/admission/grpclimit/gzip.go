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
	// gzipMagic begins gzip's format (RFC 1952). No protocol buffer begins with it: 0x1f is a tag of an invalid type.
	gzipMagic = "\x1f\x8b"
	// gzipFramingBytes is the size of gzip's header and trailer. The last four bytes are the size of the content.
	gzipFramingBytes = 18
)

var errWrongSize = errors.New("the content is larger than the trailer says")

func isCompressed(encoded []byte) bool {
	return len(encoded) >= gzipFramingBytes && bytes.HasPrefix(encoded, []byte(gzipMagic))
}

// deferringDecompressor makes gRPC accept requests in gzip, but leaves them compressed. gRPC would decompress them
// without a reservation. Responses are not compressed.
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

// decompress returns the content of a request. It first passes the size in the trailer to reserve, so the request costs
// as much as one that arrives with this size.
func (c *call) decompress(compressed []byte, reserve func(bytes int64) error) ([]byte, error) {
	size := int64(binary.LittleEndian.Uint32(compressed[len(compressed)-4:]))
	if size > int64(c.maxBytes) {
		return nil, c.account.Refuse(status.Errorf(codes.ResourceExhausted, // gRPC's own message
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
