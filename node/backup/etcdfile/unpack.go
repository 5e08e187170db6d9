package etcdfile

import (
	"archive/zip"
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"raftsman.dev/node/progress"
)

// signatureBytes is the size of the magic numbers of the compression formats and of a database.
const signatureBytes = 4

// packing is a file's compression format, as detected from its first bytes.
type packing int

const (
	packingNone packing = iota
	packingZip
	packingGzip
	packingZstd
)

// Unpack extracts the snapshot from a zip, gzip or zstd file, and returns the snapshot's path. A zip file may contain
// other files in addition to a single snapshot, as the files of RKE and of the macOS Finder do.
//
// Unpack writes the snapshot to a new file in the existing directory scratch, and leaves nothing there if it fails. For
// a file in any other format, it returns path unchanged.
//
// The error wraps ErrInvalid if the file is damaged or does not contain exactly one snapshot, and syscall.ENOSPC if
// scratch is too small. Other errors come from ctx or the file system.
func Unpack(ctx context.Context, path, scratch string, report *progress.Reporter) (plain string, _ error) {
	file, err := os.Open(path)
	if err != nil {
		return "", fmt.Errorf("snapshot %s: %w", path, err)
	}
	defer file.Close()

	format := packingOf(bufio.NewReader(file))
	if format == packingNone {
		return path, nil
	}

	out, err := os.CreateTemp(scratch, "unpacked-")
	if err != nil {
		return "", fmt.Errorf("unpack snapshot %s: %w", path, err)
	}
	if err := errors.Join(classify(ctx, extract(ctx, file, format, out, report)), out.Close()); err != nil {
		_ = os.Remove(out.Name()) // if this fails, the caller removes scratch later
		return "", fmt.Errorf("unpack snapshot %s: %w", path, err)
	}
	return out.Name(), nil
}

// packingOf detects the stream's format without consuming any bytes. It returns packingNone if the stream cannot be
// read.
func packingOf(stream *bufio.Reader) packing {
	head, _ := stream.Peek(signatureBytes) // the next read reports the error

	// A zstd file may start with a skippable metadata frame, which has one of 16 magic numbers.
	zstdMetadata := len(head) == signatureBytes && binary.LittleEndian.Uint32(head)&^0xf == 0x184D2A50
	switch {
	case bytes.HasPrefix(head, []byte("PK\x03\x04")):
		return packingZip
	case bytes.HasPrefix(head, []byte("\x1f\x8b")):
		return packingGzip
	case bytes.HasPrefix(head, []byte("\x28\xb5\x2f\xfd")) || zstdMetadata:
		return packingZstd
	}
	return packingNone
}

// classify wraps decompression errors with ErrInvalid. It does not wrap file system errors or cancellation, which do
// not indicate a damaged file.
func classify(ctx context.Context, err error) error {
	_, isFileError := errors.AsType[*fs.PathError](err)
	switch {
	case err == nil || isFileError || errors.Is(err, ErrInvalid):
		return err
	case ctx.Err() != nil:
		return ctx.Err()
	}
	return fmt.Errorf("the file is damaged or incomplete (%w): %w", err, ErrInvalid)
}

// extract writes the snapshot in file to out.
func extract(ctx context.Context, file *os.File, format packing, out io.Writer, report *progress.Reporter) error {
	info, err := file.Stat()
	if err != nil {
		return err
	}

	// Report progress in compressed bytes, because not all formats record the uncompressed size.
	meter := report.Bytes("unpacking", info.Size())
	defer meter.Done()
	packed := io.NewSectionReader(meteredFile{ctx: ctx, file: file, meter: meter}, 0, info.Size())

	var content io.ReadCloser
	if format == packingZip {
		content, err = openInZip(packed)
	} else {
		content, err = decompress(packed, format)
	}
	if err != nil {
		return err
	}
	defer content.Close()

	database := bufio.NewReader(content)
	if found, err := isDatabase(database); !found {
		return cmp.Or(err, noSnapshotError())
	}
	_, err = io.Copy(out, database)
	return err
}

func noSnapshotError() error {
	return fmt.Errorf("it contains no etcd snapshot; if the snapshot is inside a tar file or another compressed "+
		"file, extract it first: %w", ErrInvalid)
}

// isDatabase reports whether the stream starts like a database, without consuming any bytes.
func isDatabase(stream *bufio.Reader) (bool, error) {
	head, err := stream.Peek(headerBytes + signatureBytes)
	if errors.Is(err, io.EOF) {
		return false, nil
	}
	return err == nil && binary.LittleEndian.Uint32(head[headerBytes:]) == metaMagic, err
}

// meteredFile counts the bytes that are read, and fails once ctx is done.
type meteredFile struct {
	ctx   context.Context
	file  *os.File
	meter *progress.Meter
}

func (f meteredFile) ReadAt(p []byte, offset int64) (int, error) {
	if err := f.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := f.file.ReadAt(p, offset)
	f.meter.Add(int64(n))
	return n, err
}

// decompress returns a reader for the content of a gzip or zstd stream.
func decompress(packed io.Reader, format packing) (io.ReadCloser, error) {
	if format == packingGzip {
		return gzip.NewReader(packed)
	}

	decoder, err := zstd.NewReader(packed, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	return decoder.IOReadCloser(), nil
}

// openInZip opens the only snapshot in a zip file.
func openInZip(packed *io.SectionReader) (io.ReadCloser, error) {
	archive, err := zip.NewReader(packed, packed.Size())
	if err != nil && !errors.Is(err, zip.ErrInsecurePath) { // safe, because entry names are not used as paths
		return nil, err
	}

	var snapshots []*zip.File
	for _, entry := range archive.File {
		found, err := entryHoldsSnapshot(entry)
		if err != nil {
			return nil, err
		}
		if found {
			snapshots = append(snapshots, entry)
		}
	}

	switch len(snapshots) {
	case 0:
		return nil, noSnapshotError()
	case 1:
		return snapshots[0].Open()
	}
	return nil, fmt.Errorf("the zip file contains %d snapshots, such as %q and %q; extract one of them: %w",
		len(snapshots), snapshots[0].Name, snapshots[1].Name, ErrInvalid)
}

func entryHoldsSnapshot(entry *zip.File) (bool, error) {
	content, err := entry.Open()
	if err != nil {
		return false, err
	}
	defer content.Close()
	return isDatabase(bufio.NewReader(content))
}
