package etcdfile

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/klauspost/compress/zstd"
)

func gzipped(t testing.TB, content []byte) []byte {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, err := w.Write(content)
	must(t, errors.Join(err, w.Close()))
	return packed.Bytes()
}

func zstdCompressed(t testing.TB, content []byte) []byte {
	w, err := zstd.NewWriter(nil)
	must(t, err)
	return w.EncodeAll(content, nil)
}

// zipped returns a zip file with a directory entry and the given files, all of which are named like snapshots.
func zipped(t testing.TB, files ...[]byte) []byte {
	var packed bytes.Buffer
	w := zip.NewWriter(&packed)
	_, err := w.Create("backup/")
	must(t, err)

	for i, content := range files {
		entry, err := w.Create("../" + strings.Repeat("x", i) + "snapshot.db")
		must(t, err)
		_, err = entry.Write(content)
		must(t, err)
	}
	must(t, w.Close())
	return packed.Bytes()
}

func wantFiles(t *testing.T, dir string, count int) {
	t.Helper()
	if files, err := os.ReadDir(dir); err != nil || len(files) != count {
		t.Errorf("ReadDir(%s) = %v, %v, want %d files", dir, files, err, count)
	}
}

// Unpack extracts a snapshot from each supported format, and leaves only the result in the scratch directory.
func TestUnpack(t *testing.T) {
	snapshot := export(t, sample(t, 100, 100))
	half := len(snapshot) / 2
	// This is a zstd skippable frame with one byte of content.
	const zstdMetadata = "\x50\x2a\x4d\x18\x01\x00\x00\x00x"

	for name, packed := range map[string][]byte{
		"gzip":               gzipped(t, snapshot),
		"gzip in two parts":  slices.Concat(gzipped(t, snapshot[:half]), gzipped(t, snapshot[half:])),
		"zstd":               zstdCompressed(t, snapshot),
		"zstd with metadata": slices.Concat([]byte(zstdMetadata), zstdCompressed(t, snapshot)),
		"zip":                zipped(t, snapshot),
		"zip with others":    zipped(t, []byte(`{"state": 1}`), gzipped(t, []byte("certificates")), snapshot, nil),
	} {
		scratch := t.TempDir()
		plain, err := Unpack(t.Context(), save(t, packed), scratch, nil)
		if err != nil {
			t.Errorf("unpack %s: %v", name, err)
			continue
		}

		if got, err := os.ReadFile(plain); err != nil || !bytes.Equal(got, snapshot) {
			t.Errorf("%s: unpacked %d bytes (error %v), want the original %d bytes", name, len(got), err, len(snapshot))
		}
		if filepath.Dir(plain) != scratch {
			t.Errorf("%s: Unpack = %s, want a file in %s", name, plain, scratch)
		}
		wantFiles(t, scratch, 1)
	}
}

// Unpack returns the path of a file that is not compressed, even if the file is not a snapshot.
func TestUnpackLeavesUncompressedFilesAlone(t *testing.T) {
	snapshot := export(t, sample(t, 100, 100))
	for _, content := range [][]byte{snapshot, nil, []byte("text")} {
		path := save(t, content)
		if plain, err := Unpack(t.Context(), path, t.TempDir(), nil); plain != path || err != nil {
			t.Errorf("Unpack of %d uncompressed bytes = %s, %v, want the original path", len(content), plain, err)
		}
	}
}

// This test uses a database without a checksum, for which only Unpack can detect the damage.
func TestUnpackRejectsDamage(t *testing.T) {
	snapshot := export(t, sample(t, 100, 100))
	database := snapshot[:len(snapshot)-sha256.Size]

	invalid := map[string][]byte{
		"two snapshots": zipped(t, database, database),
	}
	for name, pack := range map[string]func(testing.TB, []byte) []byte{
		"gzip": gzipped,
		"zstd": zstdCompressed,
		"zip":  func(t testing.TB, content []byte) []byte { return zipped(t, content) },
	} {
		packed := pack(t, database)
		invalid[name+" cut"] = slices.Clone(packed[:len(packed)-1])
		invalid[name+" header"] = slices.Clone(packed[:4])
		packed[len(packed)/2] ^= 0x55
		invalid[name+" changed"] = packed
	}

	for name, packed := range invalid {
		scratch := t.TempDir()
		if _, err := Unpack(t.Context(), save(t, packed), scratch, nil); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: Unpack error = %v, want ErrInvalid", name, err)
		}
		wantFiles(t, scratch, 0)
	}
}

// A compressed file with any other content is rejected with advice, also if it has a snapshot in a deeper layer.
func TestUnpackExplainsOtherContent(t *testing.T) {
	snapshot := export(t, sample(t, 100, 100))
	for name, packed := range map[string][]byte{
		"text in zip":  zipped(t, []byte("text")),
		"text in gzip": gzipped(t, []byte("text")),
		"empty gzip":   gzipped(t, nil),
		"gzip in zip":  zipped(t, gzipped(t, snapshot)),
		"zip in zstd":  zstdCompressed(t, zipped(t, snapshot)),
	} {
		scratch := t.TempDir()
		_, err := Unpack(t.Context(), save(t, packed), scratch, nil)
		if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), "extract it first") {
			t.Errorf("%s: Unpack error = %v, want ErrInvalid with the advice to extract the snapshot", name, err)
		}
		wantFiles(t, scratch, 0)
	}
}

// fullDisk is a writer that fails like a file on a full disk.
type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) {
	return 0, &fs.PathError{Op: "write", Path: "file", Err: syscall.ENOSPC}
}

// Cancellation and a full disk are not reported as ErrInvalid, which could make the user discard a good snapshot.
func TestUnpackDoesNotBlameTheFile(t *testing.T) {
	snapshot := export(t, sample(t, 100, 100))
	canceled, cancel := context.WithCancel(t.Context())
	cancel()

	for format, packed := range map[packing][]byte{
		packingGzip: gzipped(t, snapshot),
		packingZstd: zstdCompressed(t, snapshot),
		packingZip:  zipped(t, snapshot),
	} {
		path := save(t, packed)
		file, err := os.Open(path)
		must(t, err)
		t.Cleanup(func() { file.Close() })
		_, cancelErr := Unpack(canceled, path, t.TempDir(), nil)

		for want, err := range map[error]error{
			context.Canceled: cancelErr,
			syscall.ENOSPC:   classify(t.Context(), extract(t.Context(), file, format, fullDisk{}, nil)),
		} {
			if !errors.Is(err, want) || errors.Is(err, ErrInvalid) {
				t.Errorf("format %d: error = %v, want %v and not ErrInvalid", format, err, want)
			}
		}
	}
}
