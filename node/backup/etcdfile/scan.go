package etcdfile

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/limit"
)

// writtenBuckets are the buckets that Export writes, in that order.
var writtenBuckets = []string{bucketAuth, bucketRoles, bucketUsers, bucketKeys, bucketLeases, bucketMeta}

// layoutError returns the error for a stream that Export.Write has not written.
func layoutError() error {
	return fmt.Errorf("its pages are not in the order in which Raftsman writes them: %w", ErrInvalid)
}

// Scan is Open for a file that Export has written, as a stream that may be compressed with gzip or zstd. It needs no
// temporary file, and its memory does not depend on the number of keys.
//
// Scan reads the whole stream. The versions of the contents come from a second one with the same bytes, which again
// passes to its argument. They end with an error if the pages of that stream differ.
//
// The error matches ErrInvalid for a file that is damaged, or that another program has written or changed. A file of
// etcd is usually rejected at its first pages. Other errors are those of the stream and of Open.
func Scan(stream io.Reader, again func(read func(io.Reader) error) error) (*File, error) {
	hash := sha256.New()
	s := survey{File: &File{leases: map[int64]bool{}}, others: map[string][]record{}, keysOfLease: map[int64]int{}}
	sum, err := readStream(stream, hash, s.add)
	if err != nil {
		return nil, err
	}
	if !bytes.Equal(sum, hash.Sum(nil)) {
		return nil, fmt.Errorf("the checksum is wrong: %w", ErrInvalid)
	}
	if err := s.finish(); err != nil {
		return nil, err
	}

	f := s.File
	f.Contents.Versions = sequence(func(visit func(kv.KeyValue) error) error {
		return again(func(stream io.Reader) error { return f.rescan(stream, sum, visit) })
	})
	return f, nil
}

// rescan calls visit for the versions in a stream that must have the pages of the first stream, whose SHA-256 is
// firstSum. A cheaper checksum would not do: an attacker who controls the bucket could serve a signed backup first, and
// then a forged backup with the same checksum.
func (f *File) rescan(stream io.Reader, firstSum []byte, visit func(kv.KeyValue) error) error {
	message := &mvccpb.KeyValue{}
	hash := sha256.New()
	_, err := readStream(stream, hash, func(bucket string, r record) error {
		if bucket != bucketKeys {
			return nil
		}
		v, ok := decodeVersion(r, message)
		switch {
		case !ok:
			return invalidRecord(bucket, r.key)
		case len(v.Key) == 0: // it only marks a revision
			return nil
		}

		if !f.leases[v.Lease] {
			v.Lease = 0
		}
		return visit(v)
	})

	if err == nil && !bytes.Equal(hash.Sum(nil), firstSum) {
		return errors.New("the snapshot was replaced or damaged while it was read: try again")
	}
	return err
}

// survey collects the fields of a File from the records of a stream.
type survey struct {
	*File
	message mvccpb.KeyValue
	// others are the records of all buckets except the keys and the leases.
	others      map[string][]record
	keysOfLease map[int64]int
	keptBytes   int
}

const (
	// maxKeptBytes bounds the memory of a survey, which reads a stream before its checksum is known. The most leases,
	// users and roles that a cluster can have take most of it.
	maxKeptBytes = 200 * limit.MaxLeases
	// keptOverhead is about how many bytes a survey needs for a record or a lease, besides its content.
	keptOverhead = 64
)

func (s *survey) add(bucket string, r record) error {
	if s.keptBytes+keptOverhead*len(s.keysOfLease) > maxKeptBytes {
		return fmt.Errorf("it has more leases, users or roles than a cluster can have: %w", ErrInvalid)
	}
	if bucket != bucketKeys {
		s.keptBytes += keptOverhead + len(r.key) + len(r.value)
		if bucket == bucketLeases {
			return s.addLease(r)
		}
		s.others[bucket] = append(s.others[bucket], record{key: bytes.Clone(r.key), value: bytes.Clone(r.value)})
		return nil
	}

	v, ok := decodeVersion(r, &s.message)
	if !ok {
		return invalidRecord(bucket, r.key)
	}
	s.Head = max(s.Head, v.ModRevision)
	s.importCheck.AddKey(v.Key)
	if v.Version > 0 {
		s.Keys++
	}
	if v.Lease != 0 {
		s.keysOfLease[v.Lease]++
	}
	return nil
}

// finish decodes the other buckets.
func (s *survey) finish() error {
	others := func(bucket string, visit func(key, value []byte) error) error {
		for _, r := range s.others[bucket] {
			if err := visit(r.key, r.value); err != nil {
				return err
			}
		}
		return nil
	}

	s.Contents.Revision = max(s.Head, 1)
	for _, step := range []func(buckets) error{s.readMeta, s.readAuth} {
		if err := step(others); err != nil {
			return err
		}
	}
	s.Head = s.Contents.Revision

	for lease, keys := range s.keysOfLease {
		if !s.leases[lease] {
			s.Detached += keys
		}
	}
	return nil
}

// readStream passes the records of a file to visit, which must not keep them, and writes its pages to hash. It returns
// the checksum that follows them, which it does not verify.
func readStream(stream io.Reader, hash io.Writer, visit func(bucket string, r record) error) (sum []byte, err error) {
	in := bufio.NewReaderSize(stream, leafBytes)
	if format := packingOf(in); format == packingGzip || format == packingZstd {
		content, err := decompress(in, format)
		if err != nil {
			return nil, err
		}
		defer content.Close()
		in = bufio.NewReaderSize(content, leafBytes)
	}

	pages := pageReader{in: in, hash: hash}
	if err := pages.readDatabase(visit); err != nil {
		return nil, err
	}

	return io.ReadAll(io.LimitReader(in, sha256.Size+1))
}

// pageReader is the reverse of pageWriter.
type pageReader struct {
	in   io.Reader
	next int64 // number of the next page
	// hash receives all pages.
	hash io.Writer
	// node has the pages that were read last.
	node []byte
}

// readDatabase reads all pages. The meta pages and the root must be exactly those that pageWriter would write. The root
// comes last, so only the end proves that the buckets were the expected ones.
func (p *pageReader) readDatabase(visit func(bucket string, r record) error) error {
	const pagesOffset = headerBytes + 40 // of the number of pages in a meta page
	if err := p.readPages(0, metaPages); err != nil {
		return err
	}
	pages := int64(binary.LittleEndian.Uint64(p.node[pagesOffset:]))

	var expected bytes.Buffer
	w := &pageWriter{out: &expected}
	w.writeMeta(pages)
	if !bytes.Equal(p.node, expected.Bytes()) {
		return layoutError()
	}

	var roots []child
	for _, name := range writtenBuckets {
		root, err := p.readTree(func(r record) error { return visit(name, r) })
		if err != nil {
			return err
		}
		roots = append(roots, child{key: []byte(name), page: root})
	}

	for p.next < pages {
		if err := p.readPages(0, 1); err != nil {
			return err
		}
	}

	expected.Reset()
	w.next = pages - 1
	if w.writeRoot(roots, pages) != nil || !bytes.Equal(p.node, expected.Bytes()) {
		return layoutError()
	}
	return nil
}

// readTree reads nodes up to a free page, and passes the records of the leaves to visit. It returns the page of the
// last node, which is the root.
func (p *pageReader) readTree(visit func(record) error) (root int64, err error) {
	for {
		first := p.next
		if err := p.readPages(0, 1); err != nil {
			return 0, err
		}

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

// readLeaf reads the rest of a leaf of some pages, and passes its records to visit. It reads only as many pages as the
// next record needs, so that a damaged header alone allocates nothing.
func (p *pageReader) readLeaf(elements, pages int, visit func(record) error) error {
	extendTo := func(end int64) error {
		if end > min(int64(pages)*pageBytes, maxEventBytes) {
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

// readPages keeps some pages of node, and appends the next ones of the stream.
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
