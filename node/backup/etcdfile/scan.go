package etcdfile

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"slices"

	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/limit"
)

// An etcd snapshot is a bbolt database, which normally needs random access. This file reads one as a stream, which is
// possible because Export writes its pages in a fixed order:
//
//  1. The meta pages.
//  2. The B+tree of each bucket in writtenBuckets. A tree's root is its last node, and a free page follows the tree.
//  3. Free pages, and as the last page the root that lists the buckets.
//  4. The SHA-256 of all pages.
//
// A node is a leaf or a branch, and takes one or more pages. Only the leaves contain records, which are key-value
// pairs.

// writtenBuckets lists the buckets that Export writes, in order.
var writtenBuckets = []string{bucketMeta, bucketAuth, bucketRoles, bucketUsers, bucketLeases, bucketKeys}

// layoutError returns the error for a stream that does not have the layout of Export.Write.
func layoutError() error {
	return fmt.Errorf("its pages are not in the order in which Raftsman writes them: %w", ErrInvalid)
}

// ErrUnknownLayout is wrapped by the error of Scan for a stream whose meta pages or buckets are not those that any
// known release writes. That error also wraps ErrInvalid, because only an outside checksum can rule out damage.
var ErrUnknownLayout = errors.New("it does not have a layout that Raftsman writes")

func unknownLayoutError() error { return fmt.Errorf("%w: %w", ErrUnknownLayout, ErrInvalid) }

// HasUnknownLayout reports whether the first pages of the stream show that Scan would fail with ErrUnknownLayout.
func HasUnknownLayout(stream io.Reader) bool {
	const firstPages = metaPages + 2 // the first bucket has one leaf, which is followed by a free page
	_, err := Scan(io.LimitReader(stream, firstPages*pageBytes), Bounds{})
	return errors.Is(err, ErrUnknownLayout)
}

// Bounds limit the memory that Scan uses. A backup stores them in its signed manifest, so a forged snapshot cannot make
// a restore use much more memory than the real snapshot would. A zero field means the maximum that any cluster can
// need.
type Bounds struct {
	// HeadBytes is the total size of the records that precede the keys, which are the leases, users and roles.
	HeadBytes int64 `json:"headBytes"`
	// RecordBytes is the size of the largest record.
	RecordBytes int64 `json:"recordBytes"`
}

// maxHeadBytes is enough for the maximum number of leases, users and roles. It allows 100 bytes per lease.
const maxHeadBytes = 100 * limit.MaxLeases

// Scan is like Open, but reads a file that Export wrote as a stream, which may be compressed with gzip or zstd. It
// needs no temporary file, and its memory usage does not depend on the number of keys.
//
// Scan itself reads only up to the keys. Iterating over Contents.Versions reads the rest, and can be done only once.
// Because the checksum comes last, nothing in the File is verified, and Keys and Detached are incomplete, until that
// iteration has ended without an error. The exception is a file for which NeedsRescan is true.
//
// Errors from Scan and from the iteration wrap ErrInvalid if the file is damaged or exceeds the bounds. If another
// program wrote or modified the file, Scan returns ErrInvalid after reading only the first pages. The iteration ends
// with ErrNoChecksum if only the checksum is missing. Other errors come from the stream, or are the same as for Open.
func Scan(stream io.Reader, bounds Bounds) (*File, error) {
	f := &File{Streamed: true, leases: map[int64]bool{}}
	s, err := newScanner(f, stream, bounds)
	if err != nil {
		return nil, err
	}
	if err := s.readUpToKeys(); err != nil {
		return nil, errors.Join(err, f.Close())
	}

	f.Bytes = s.pages.total * pageBytes
	if !f.NeedsRescan() {
		f.Contents.Versions = sequence(s.readRest)
	}
	return f, nil
}

// newScanner returns a scanner that fills f from the stream. After it has succeeded, f must be closed.
func newScanner(f *File, stream io.Reader, bounds Bounds) (*scanner, error) {
	s := &scanner{file: f, bounds: bounds, headBytesLeft: cmp.Or(bounds.HeadBytes, maxHeadBytes)}
	s.pages.hash = sha256.New()
	// A leaf can exceed leafBytes by one record.
	s.pages.maxLeafBytes = headerBytes + leafBytes + cmp.Or(bounds.RecordBytes, maxEventBytes)

	in := bufio.NewReader(stream)
	s.pages.in = in
	if format := packingOf(in); format == packingGzip || format == packingZstd {
		content, err := decompress(in, format)
		if err != nil {
			return nil, err
		}
		f.decompressor = content
		s.pages.in = content
	}
	return s, nil
}

// scanner fills a File from a stream.
type scanner struct {
	file   *File
	pages  pageReader
	bounds Bounds
	// headBytesLeft is the unused part of Bounds.HeadBytes.
	headBytesLeft int64
}

// readUpToKeys reads the revision, the users, the roles and the leases.
func (s *scanner) readUpToKeys() error {
	if err := s.pages.readMetaPages(); err != nil {
		return err
	}

	meta, err := s.readIntoMemory(bucketMeta)
	if err != nil {
		return err
	}
	if startsKeysFirst(meta) {
		return s.readAroundKeys(meta)
	}
	if err := s.readRevision(meta); err != nil {
		return err
	}

	users, err := s.readIntoMemory(bucketAuth, bucketRoles, bucketUsers)
	if err != nil {
		return err
	}
	if err := s.file.readAuth(users); err != nil {
		return err
	}
	return s.readLeases()
}

// readRevision sets the file's revision from the records of the meta bucket.
func (s *scanner) readRevision(meta buckets) error {
	f := s.file
	if err := f.readMeta(meta); err != nil {
		return err
	}
	if f.Contents.Revision == 0 { // the records came from another bucket
		return unknownLayoutError()
	}
	f.Head = f.Contents.Revision
	return nil
}

// readLeases reads the next bucket, which must have the leases.
func (s *scanner) readLeases() error {
	return s.pages.readBucket(bucketLeases, func(r record) error { return cmp.Or(s.keep(r), s.file.addLease(r)) })
}

// readIntoMemory reads the next buckets from the stream, which must have the given names.
func (s *scanner) readIntoMemory(names ...string) (buckets, error) {
	records := map[string][]record{}
	for _, name := range names {
		err := s.pages.readBucket(name, func(r record) error {
			records[name] = append(records[name], record{key: bytes.Clone(r.key), value: bytes.Clone(r.value)})
			return s.keep(r)
		})
		if err != nil {
			return nil, err
		}
	}

	return func(name string, visit func(key, value []byte) error) error {
		for _, r := range records[name] {
			if err := visit(r.key, r.value); err != nil {
				return err
			}
		}
		return nil
	}, nil
}

// keep accounts for a record that stays in memory, and returns an error if Bounds.HeadBytes is exceeded.
func (s *scanner) keep(r record) error {
	s.headBytesLeft -= int64(elementBytes + len(r.key) + len(r.value))
	if s.headBytesLeft < 0 {
		return fmt.Errorf("it has too many leases, users or roles: %w", ErrInvalid)
	}
	return nil
}

// readRest calls visit for each key version, and then verifies the whole file.
func (s *scanner) readRest(visit func(kv.KeyValue) error) error {
	if err := s.readKeys(visit); err != nil {
		return err
	}
	return s.pages.readEnd()
}

// readKeys calls visit for each key version in the next bucket.
func (s *scanner) readKeys(visit func(kv.KeyValue) error) error {
	f := s.file
	return s.pages.readBucket(bucketKeys, func(r record) error {
		v, ok := decodeVersion(r)
		switch {
		case !ok:
			return invalidRecord(bucketKeys, r.key)
		case len(v.Key) == 0: // a placeholder that only records a revision
			return nil
		}

		f.ReadBytes = s.pages.next * pageBytes
		if v.Version > 0 {
			f.Keys++
		}
		// As in etcd, a key whose lease is missing is kept forever. File.Detached counts such keys.
		if v.Lease != 0 && !f.leases[v.Lease] {
			v.Lease = 0
			f.Detached++
		}
		return visit(v)
	})
}

// pageReader reads the pages that pageWriter writes. It requires the meta pages and the root to be byte-for-byte what
// pageWriter would write.
type pageReader struct {
	in    io.Reader
	next  int64 // number of the next page
	total int64 // number of pages in the file
	// maxLeafBytes limits the size of a leaf, which is held in memory.
	maxLeafBytes int64
	// hash receives all pages.
	hash hash.Hash
	// node holds the most recently read pages.
	node []byte
	// roots holds the root page of each bucket that has been read.
	roots []child
}

func (p *pageReader) readMetaPages() error {
	const pagesOffset = headerBytes + 40 // offset of the page count in a meta page
	if err := p.readPages(0, metaPages); err != nil {
		return err
	}
	p.total = int64(binary.LittleEndian.Uint64(p.node[pagesOffset:]))

	var expected bytes.Buffer
	w := &pageWriter{out: &expected}
	w.writeMeta(p.total)
	if !bytes.Equal(p.node, expected.Bytes()) {
		return unknownLayoutError()
	}
	return nil
}

// readBucket passes the records of the next bucket to visit, which must not keep them. The bucket's name is only
// verified later, by readRoot.
func (p *pageReader) readBucket(name string, visit func(record) error) error {
	root, err := p.readTree(visit)
	p.roots = append(p.roots, child{key: []byte(name), page: root})
	return err
}

// readEnd reads and verifies everything after the last bucket.
func (p *pageReader) readEnd() error {
	if err := p.readRoot(); err != nil {
		return err
	}
	return p.readChecksum()
}

// readRoot reads the free pages after the last bucket, and verifies the bucket list.
func (p *pageReader) readRoot() error {
	for p.next < p.total {
		if err := p.readPages(0, 1); err != nil {
			return err
		}
	}

	var expected bytes.Buffer
	w := &pageWriter{out: &expected, next: p.total - 1}
	if w.writeRoot(p.roots, p.total) != nil || !bytes.Equal(p.node, expected.Bytes()) {
		return unknownLayoutError()
	}
	return nil
}

// readChecksum checks that the rest of the stream is the SHA-256 of the pages.
func (p *pageReader) readChecksum() error {
	sum, err := io.ReadAll(io.LimitReader(p.in, sha256.Size+1))
	switch {
	case err != nil:
		return err
	case len(sum) == 0:
		return ErrNoChecksum
	case !bytes.Equal(sum, p.hash.Sum(nil)):
		return fmt.Errorf("the checksum is wrong: %w", ErrInvalid)
	}
	return nil
}

// readTree reads nodes until it reaches a free page, and passes the records in the leaves to visit. It returns the page
// of the last node, which is the root.
func (p *pageReader) readTree(visit func(record) error) (root int64, err error) {
	for {
		first := p.next
		if err := p.readPages(0, 1); err != nil {
			return 0, err
		}

		// Decode the page header: page number, flags, number of elements, and number of further pages.
		number := int64(binary.LittleEndian.Uint64(p.node))
		flags := binary.LittleEndian.Uint16(p.node[8:])
		elements := int(binary.LittleEndian.Uint16(p.node[10:]))
		pages := 1 + int(binary.LittleEndian.Uint32(p.node[12:]))
		switch {
		case flags == 0:
			return root, nil
		case number != first:
			return 0, layoutError()
		case flags == flagLeaf:
			err = p.readLeaf(elements, pages, visit)
		case flags == flagBranch:
			err = p.skipPages(pages - 1)
		default:
			return 0, layoutError()
		}
		if err != nil {
			return 0, err
		}
		root = first
	}
}

// readLeaf reads the rest of a leaf whose first page has been read, and passes its records to visit. It reads only as
// many pages as the next record needs, so that a damaged header alone cannot cause a large allocation.
func (p *pageReader) readLeaf(elements, pages int, visit func(record) error) error {
	extendTo := func(end int64) error {
		if end > min(int64(pages)*pageBytes, p.maxLeafBytes) {
			return layoutError()
		}
		have := len(p.node) / pageBytes
		return p.readPages(have, max(int(divideUp(end, pageBytes))-have, 0))
	}

	end := int64(headerBytes + elements*elementBytes)
	if err := extendTo(end); err != nil {
		return err
	}
	for i := range elements {
		// Each element is a fixed-size header of one record, with the key size at offset 8 and the value size at offset
		// 12. The keys and values follow the elements in order, so these sizes are enough to find them.
		element := p.node[headerBytes+i*elementBytes:]
		keyStart := end
		keyEnd := keyStart + int64(binary.LittleEndian.Uint32(element[8:]))
		end = keyEnd + int64(binary.LittleEndian.Uint32(element[12:]))
		if err := extendTo(end); err != nil {
			return err
		}

		if err := visit(record{key: p.node[keyStart:keyEnd], value: p.node[keyEnd:end]}); err != nil {
			return err
		}
	}

	if len(p.node) != pages*pageBytes {
		return layoutError()
	}
	return nil
}

func (p *pageReader) skipPages(count int) error {
	for range count {
		if err := p.readPages(0, 1); err != nil {
			return err
		}
	}
	return nil
}

// readPages truncates p.node to keep pages, and appends the next count pages from the stream.
func (p *pageReader) readPages(keep, count int) error {
	p.node = slices.Grow(p.node[:keep*pageBytes], count*pageBytes)[:(keep+count)*pageBytes]
	p.next += int64(count)

	_, err := io.ReadFull(p.in, p.node[keep*pageBytes:])
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("the file is truncated: %w", ErrInvalid)
	}
	if err != nil || count == 0 {
		return err
	}

	_, err = p.hash.Write(p.node[keep*pageBytes:])
	return err
}
