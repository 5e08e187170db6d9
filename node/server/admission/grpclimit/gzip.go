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

	"raftsman.dev/node/store/turn"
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

// decompress reserves memory for the size that a request claims in its trailer, and decompresses no more than that.
// The request thus costs as much as one that arrives with this size. The caller releases the reserved bytes, also after
// an error.
func (p payer) decompress(ctx context.Context, compressed []byte, maxBytes int) (_ []byte, reserved int64, _ error) {
	size := int64(binary.LittleEndian.Uint32(compressed[len(compressed)-4:]))
	if size > int64(maxBytes) {
		return nil, 0, status.Errorf(codes.ResourceExhausted, // gRPC's own message
			"grpc: received message after decompression larger than max %d", maxBytes)
	}

	if err := p.account.AwaitRequest(ctx, size+gzipReaderBytes); err != nil {
		return nil, 0, err
	}
	defer p.account.Release(gzipReaderBytes)
	p.account.PaceDecompression(int(size) + gzipReaderBytes)

	var content []byte
	err := turn.Run(ctx, func() (err error) {
		if content, err = gunzip(compressed, size); err != nil {
			return status.Errorf(codes.Internal, "decompress the request: %v", err) // gRPC uses this code, too
		}
		return nil
	})
	return content, size, err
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
