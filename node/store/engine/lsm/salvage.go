package lsm

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/engine/valuefile"
)

// SalvageReader reads the intact rows (key-value pairs) of a corrupt Pebble database, and skips the key ranges that are
// unreadable.
//
// It reads through Pebble, which fails if any level that may hold a key is unreadable at that key. A row that a corrupt
// table has replaced or deleted therefore never reappears from an older table.
type SalvageReader struct {
	e     *Engine
	dir   string
	db    *pebble.DB
	edges map[string][][]byte // cached boundaries of corrupt tables, by path; see edgeAfter
}

// OpenForSalvage opens the store in dir read-only. No other process may have the store open.
//
// A store directory holds one or more generations, each of which is a Pebble database. The file "current" names the
// generation in use. OpenForSalvage tolerates the loss of that file, of tables, and of Pebble's manifest marker file.
// The error matches engine.ErrCorrupt if none of the generation's manifests is readable.
func OpenForSalvage(dir string, opts Options) (*SalvageReader, error) {
	files := &salvageFS{FS: opts.FS}
	opts.FS = files
	opts.ReadOnly = true
	e := New(dir, opts)

	name, err := e.likelyGeneration()
	if err != nil {
		return nil, err
	}

	options := e.options(func(error) {})
	options.ReadOnly = true
	options.DisableConsistencyCheck = true
	options.DisableTableStats = true
	db, err := pebble.Open(e.path(name), options.Clone())

	// If the current manifest is unusable, try each manifest, newest first. An earlier manifest describes an earlier
	// state with its own applied index, from which the Raft log continues. Tables that have been deleted since then are
	// missing. Setting files.manifest makes Pebble open that manifest.
	for _, manifest := range files.manifests(e.path(name)) {
		if err == nil || !errors.Is(openError(err), engine.ErrCorrupt) {
			break
		}
		files.manifest = manifest
		db, err = pebble.Open(e.path(name), options.Clone())
	}
	if err != nil {
		return nil, fmt.Errorf("open the store's database in %s: %w", e.path(name), openError(err))
	}
	return &SalvageReader{e: e, dir: e.path(name), db: db, edges: map[string][][]byte{}}, nil
}

// likelyGeneration returns the directory name of the current generation. If that is unknown, it returns the oldest
// generation, which must have been current at some time, whereas a later generation may be an unfinished import.
func (e *Engine) likelyGeneration() (string, error) {
	number, ok, err := e.Current()
	failedWithoutCorruption := err != nil && !errors.Is(err, engine.ErrCorrupt)
	if ok || failedWithoutCorruption {
		return generationName(number), err
	}

	names, err := e.generations()
	if err != nil {
		return "", err
	}
	if len(names) == 0 {
		return "", fmt.Errorf("%s holds no database: %w", e.dir, engine.ErrCorrupt)
	}
	return slices.Min(names), nil
}

// Close closes the database.
func (r *SalvageReader) Close() error { return r.db.Close() }

// Values calls row for each readable value row, in no particular order. It reads every value file in the directory, so
// it does not depend on the rows that describe these files. It may thus return rows that were never committed, and
// returns a key again if a later row replaces an earlier one. It does not report gaps, because the keys' own rows show
// which values are missing. The errors are those of Rows.
func (r *SalvageReader) Values(row func(key, value []byte) error) error {
	numbers, err := valuefile.Numbers(r.e.opts.FS, r.dir)
	if err != nil {
		return err
	}
	for _, number := range numbers {
		if err := r.valuesOf(valuefile.NewFile(r.e.opts.FS, r.dir, number, valuefile.Extent{}), row); err != nil {
			return err
		}
	}

	return r.Rows(engine.ValueKind, func(key, value []byte) error {
		if isMarker(key, value) {
			return nil
		}
		return row(key, value)
	}, func([]byte) {})
}

// valuesOf calls row for the intact records of f, except those that are known to be deleted.
func (r *SalvageReader) valuesOf(f *valuefile.File, row func(key, value []byte) error) error {
	in, err := r.e.opts.FS.Open(f.Path)
	if err != nil {
		return err
	}
	defer in.Close()

	return valuefile.Salvage(f, in, func(key, value []byte) error {
		if _, closer, err := r.db.Get(key); err == nil {
			return closer.Close() // a marker, or a row that takes the record's place
		}
		return row(key, value)
	})
}

// Rows calls row, in order, for each readable row whose key starts with the byte kind. It calls gap wherever rows may
// be missing, namely between the previous row and the key resume. Neither callback may retain its arguments. Rows
// returns the first error from row, or a read error that is not caused by corruption.
//
// The "edges" of a table are the keys at which its blocks start and end. In this example, the block [f g] of a level 0
// table is corrupt:
//
//	level 0:        [c  d] [f  g] [i  k]      edges: c, after d, after g, after k
//	level 6:    a  b      e      h      m
//	result:     a  b c  d  -gap-  h i  k m    e is left out too: the damaged block may delete it
//
// Pebble may fail before it has returned all intact rows. After an error, Rows therefore retries with the table's next
// edge as the upper bound. Only if no narrower range is left does it report a gap. If Pebble fails after the row c in
// the example, the next reads are:
//
//	(c, d]     returns d
//	(d, end)   fails, and the next edge is after g
//	(d, g]     fails, and no edge is left within the range: a gap
//	(g, end)   returns h, i, k and m
func (r *SalvageReader) Rows(kind byte, row func(key, value []byte) error, gap func(resume []byte)) error {
	from, end := []byte{kind}, []byte{kind + 1}
	for limit := end; bytes.Compare(from, end) < 0; {
		next, damage, err := r.read(from, limit, row)
		if err != nil {
			return err
		}

		if damage != nil {
			edge := r.edgeAfter(next, damage)
			// Retry with a narrower range if there is one. Otherwise [next, limit) is unreadable.
			if edge != nil && bytes.Compare(edge, limit) < 0 {
				from, limit = next, edge
				continue
			}
			gap(limit)
		}
		// Everything below limit is done. Continue with the whole remaining range.
		from, limit = limit, end
	}
	return nil
}

// read calls row for the rows in [from, limit) until it hits corruption, which it returns as damage. next is the key at
// which reading should continue.
func (r *SalvageReader) read(from, limit []byte, row func(key, value []byte) error) (next []byte, damage, err error) {
	it, err := r.db.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: limit})
	if err != nil {
		return nil, nil, err
	}
	defer it.Close()

	next = bytes.Clone(from)
	for ok := it.First(); ok; ok = it.Next() {
		if err := row(it.Key(), it.Value()); err != nil {
			return nil, nil, err
		}
		// Appending a zero byte gives the smallest key after this row.
		next = append(append(next[:0], it.Key()...), 0)
	}

	if err := it.Error(); err != nil && !errors.Is(openError(err), engine.ErrCorrupt) {
		return nil, nil, err
	}
	return next, it.Error(), nil
}

// edgeAfter returns the first edge after key in the table that the error damage refers to, or nil if there is none. The
// edges of a table are its first key, and the key just after each of its blocks.
func (r *SalvageReader) edgeAfter(key []byte, damage error) []byte {
	info := pebble.ExtractDataCorruptionInfo(damage)
	if info == nil {
		return nil
	}

	edges, known := r.edges[info.Path]
	if !known {
		edges = [][]byte{info.Bounds.Start}
		for _, last := range append(r.separators(info.Path), info.Bounds.End.Key) {
			edges = append(edges, append(bytes.Clone(last), 0))
		}
		slices.SortFunc(edges, bytes.Compare)
		r.edges[info.Path] = edges
	}

	i := slices.IndexFunc(edges, func(edge []byte) bool { return bytes.Compare(edge, key) > 0 })
	if i < 0 {
		return nil
	}
	return edges[i]
}

// separators returns an upper bound for the keys of each block in the table at path. It returns nil if the table's
// index is unreadable, in which case the whole table is unreadable.
func (r *SalvageReader) separators(path string) (keys [][]byte) {
	file, err := r.e.opts.FS.Open(path)
	if err != nil {
		return nil
	}

	_ = r.e.readTable(file, func(table *sstable.Reader) error {
		layout, err := table.Layout() // verifies the checksums of the index
		if err != nil {
			return err
		}

		for _, handle := range layout.Index {
			content := make([]byte, handle.Length+block.TrailerLen) // blocks are not compressed
			var index colblk.IndexIter
			if _, err := file.ReadAt(content, int64(handle.Offset)); err != nil {
				return err
			}
			if err := index.Init(table.Comparer, content[:handle.Length], block.NoTransforms); err != nil {
				return err
			}
			for ok := index.First(); ok; ok = index.Next() {
				keys = append(keys, bytes.Clone(index.Separator()))
			}
		}
		return nil
	})
	return keys
}

// salvageFS is the file system for reading a corrupt database. It takes no file lock, because the directory may be
// read-only. It returns zeros for sectors that the disk cannot read, so that Pebble reports them as corruption of their
// table.
type salvageFS struct {
	vfs.FS
	// manifest, if set, is used instead of the manifest that Pebble's marker file points to.
	manifest string
}

// The name prefixes of Pebble's manifests and of its marker file, an empty file whose name ends with the name of the
// current manifest.
const (
	manifestPrefix = "MANIFEST-"
	markerPrefix   = "marker.manifest."
)

// manifests returns the names of the manifests in a directory, the newest first.
func (f salvageFS) manifests(dir string) []string {
	names, _ := f.FS.List(dir) // Pebble reports the error
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, manifestPrefix) })
	// A longer name has a higher number.
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(len(b)-len(a), strings.Compare(b, a)) })
	return names
}

// List implements vfs.FS. If f.manifest is set, it replaces Pebble's marker file with one that points to that manifest.
func (f salvageFS) List(dir string) ([]string, error) {
	names, err := f.FS.List(dir)
	if err != nil || f.manifest == "" {
		return names, err
	}

	names = slices.DeleteFunc(names, func(name string) bool { return strings.HasPrefix(name, markerPrefix) })
	return append(names, markerPrefix+"000001."+f.manifest), nil
}

func (salvageFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

func (f salvageFS) Open(name string, _ ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.FS.Open(name)
	if err != nil {
		return nil, err
	}
	if strings.HasPrefix(f.PathBase(name), manifestPrefix) {
		return correctedManifest{file}, nil
	}
	if !isTable(name) {
		return zeroingFile{file}, nil
	}
	return salvageFile{zeroingFile{file}}, nil
}

// zeroingFile returns zeros for the rest of a read that reaches an unreadable sector.
type zeroingFile struct{ vfs.File }

func (f zeroingFile) ReadAt(b []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(b, offset)
	if !errors.Is(err, syscall.EIO) {
		return n, err
	}

	// A scan reads until the end of the file, which it must find even if every read fails.
	if info, err := f.Stat(); err == nil && offset >= info.Size() {
		return 0, io.EOF
	}
	clear(b[n:])
	return len(b), nil
}

// Pebble reads each table block with a single call, including a trailer that ends with the block's checksum. Any read
// of more than largeBlockBytes is such a block read.
const (
	largeBlockBytes    = 8 << 10
	blockChecksumBytes = 4
)

// errDamagedBlock is the error for a large block that fails verification.
var errDamagedBlock = errors.New("a block has a wrong checksum")

type salvageFile struct{ vfs.File }

// ReadAt verifies a large block before Pebble does. To improve its error message, Pebble would search for a flipped bit
// by computing the checksum up to 327,680 more times, which takes half a minute for a value of 1.4 MB.
func (f salvageFile) ReadAt(b []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(b, offset)
	if err != nil || len(b) <= largeBlockBytes {
		return n, err
	}

	end := len(b) - blockChecksumBytes
	if maskedChecksum(b[:end]) != binary.LittleEndian.Uint32(b[end:]) {
		return 0, errors.Join(errDamagedBlock, pebble.ErrCorruption)
	}
	return n, nil
}
