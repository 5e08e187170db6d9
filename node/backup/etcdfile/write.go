package etcdfile

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc64"
	"io"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/backup/pipeline"
	"raftsman.dev/node/disk/extsort"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/mvcc"
)

// Export writes one state of a store as an etcd snapshot file. Such a file is a bbolt database, which consists of
// buckets (tables) of records. The file's size must be known before its first page is written, so this takes two
// steps: NewExport measures and sorts the data, and Write streams the file. If Write is not called, Close must be.
type Export struct {
	buckets []bucket // in the order of writtenBuckets
	pages   int64
	sum     KeysSum
}

// KeysSum is a checksum of all keys with their values, revisions, versions and leases. It does not depend on the order
// of the keys, the history, or the store's revision.
type KeysSum struct {
	Keys int64
	Hash uint64
}

// String returns the number of keys and the hash.
func (s KeysSum) String() string { return fmt.Sprintf("%d:%016x", s.Keys, s.Hash) }

// bucket is a bbolt bucket to be written. each passes the bucket's records to add, in key order.
type bucket struct {
	name  string
	size  extent
	each  func(add func(record) error) error
	close func() // frees what each needs; may be nil
}

// NewExport measures the snapshot file for the view v. It reads all keys, but no large values. The view must stay open
// until the file has been written. The export uses sorting until Write has returned, or until Close.
//
// Both NewExport and Write call pace for every key and lease, with its cost in bytes. pace can throttle them by pausing
// briefly, or abort them by returning an error. All other errors come from the store.
func NewExport(v *kv.View, sorting extsort.Resources, pace func(bytes int) error) (*Export, error) {
	state, err := v.Auth()
	if err != nil {
		return nil, err
	}
	users, err := authBuckets(state)
	if err != nil {
		return nil, err
	}
	leases, leaseMemory, err := leaseBucket(v, sorting, pace)
	if err != nil {
		return nil, err
	}

	// The keys stay in their sort while the leases are written, so both share the memory.
	sorting.MemoryBytes -= leaseMemory
	order, measured, err := sortKeys(v, sorting, pace)
	if err != nil {
		return nil, err
	}
	keys := bucket{
		name:  bucketKeys,
		size:  measured.size,
		each:  func(add func(record) error) error { return eachKey(order, v.Revision(), pace, add) },
		close: order.Close,
	}

	meta := bucketOf(bucketMeta,
		record{key: []byte(keyCompacted), value: encodeRevision(v.Revision(), 0)},
		record{key: []byte(keyStorageVersion), value: []byte(StorageVersion)},
	)
	buckets := slices.Concat([]bucket{meta}, users, []bucket{leases, keys})

	pages := int64(metaPages + 1) // the meta pages and the root
	for _, b := range buckets {
		pages += b.size.maxPages() + 1 // each bucket is followed by a free page
	}
	return &Export{buckets: buckets, pages: pages, sum: measured.sum}, nil
}

// Close frees the memory and the disk space of the sort. It may also be called after Write.
func (e *Export) Close() {
	for _, b := range e.buckets {
		if b.close != nil {
			b.close()
		}
	}
}

// Bytes returns the size of the database, excluding the trailing checksum.
func (e *Export) Bytes() int64 { return e.pages * pageBytes }

// KeysSum returns the checksum of the view's keys.
func (e *Export) KeysSum() KeysSum { return e.sum }

// Bounds returns the memory limits that Scan needs to read the file: the size of the largest record, and the total size
// of the buckets that precede the keys (HeadBytes).
func (e *Export) Bounds() (bounds Bounds) {
	for _, b := range e.buckets {
		bounds.RecordBytes = max(bounds.RecordBytes, b.size.largestRecord)
		if b.name != bucketKeys {
			bounds.HeadBytes += b.size.bytes
		}
	}
	return bounds
}

// Write writes the database to out, which may block. It returns the checksum, which the caller must append to the file.
// Errors come from out, pace or the store. Write may be called only once.
//
// A separate goroutine reads the store and calls pace, while the caller's goroutine hashes and writes the pages.
func (e *Export) Write(out io.Writer) (sum []byte, err error) {
	defer e.Close()

	pages := pipeline.Start(e.writePages)
	defer pages.Close()

	hash := sha256.New()
	if _, err := pages.WriteTo(io.MultiWriter(out, hash)); err != nil {
		return nil, err
	}
	return hash.Sum(nil), nil
}

func (e *Export) writePages(out io.Writer) error {
	w := &pageWriter{out: out}
	w.writeMeta(e.pages)

	var roots []child
	for _, b := range e.buckets {
		root, err := w.writeTree(b.each)
		if err != nil {
			return err
		}
		roots = append(roots, child{key: []byte(b.name), page: root})
		w.write(make([]byte, pageBytes)) // lets Scan detect the end of the bucket
	}

	return w.writeRoot(roots, e.pages)
}

// bucketOf returns a bucket with the given records, which must be sorted.
func bucketOf(name string, records ...record) bucket {
	var size extent
	for _, r := range records {
		size.add(r)
	}

	each := func(add func(record) error) error {
		for _, r := range records {
			if err := add(r); err != nil {
				return err
			}
		}
		return nil
	}
	return bucket{name: name, size: size, each: each}
}

// leaseBucket measures the leases, and returns a bucket that reads them again when it is written. memoryBytes is the
// part of sorting.MemoryBytes that the bucket then uses, which is at most half.
func leaseBucket(
	v *kv.View, sorting extsort.Resources, pace func(bytes int) error,
) (_ bucket, memoryBytes int, _ error) {
	paceScan := func() error { return pace(keyCost / scanSpeed) }
	scan := func(add func(key, value []byte)) error {
		var stopped error
		err := v.Leases(func(l kv.Lease) bool {
			r := encodeLease(l)
			add(r.key, r.value)
			stopped = paceScan()
			return stopped == nil
		})
		return cmp.Or(err, stopped)
	}

	var size extent
	if err := scan(func(key, value []byte) { size.add(record{key, value}) }); err != nil {
		return bucket{}, 0, err
	}

	// A sort needs about four times the size of such small records to keep them in memory.
	sorting.MemoryBytes = int(min(int64(sorting.MemoryBytes/2), 4*size.bytes+pageBytes))

	// The leases are already in order. The sort only serves as a bounded buffer, so that no store iterator stays open
	// while a slow receiver reads the file.
	each := func(add func(record) error) error {
		return extsort.Sort(sorting, scan, paceScan, func(key, value []byte) error { return add(record{key, value}) })
	}
	return bucket{name: bucketLeases, size: size, each: each}, sorting.MemoryBytes, nil
}

// authBuckets returns the buckets for the auth status, the roles and the users. They do not contain the key that signs
// tokens.
func authBuckets(s *auth.State) ([]bucket, error) {
	var users []record
	for _, u := range s.Users() {
		value, err := proto.Marshal(toUser(u))
		if err != nil {
			return nil, err
		}
		users = append(users, record{key: []byte(u.Name), value: value})
	}

	var roles []record
	for _, r := range s.Roles() {
		value, err := proto.Marshal(toRole(r))
		if err != nil {
			return nil, err
		}
		roles = append(roles, record{key: []byte(r.Name), value: value})
	}

	enabled := record{key: []byte(keyAuthEnabled), value: []byte{0}}
	if s.Enabled() {
		enabled.value = []byte{1}
	}
	revision := record{key: []byte(keyAuthRevision), value: binary.BigEndian.AppendUint64(nil, s.Revision())}

	return []bucket{
		bucketOf(bucketAuth, enabled, revision),
		bucketOf(bucketRoles, roles...),
		bucketOf(bucketUsers, users...),
	}, nil
}

const (
	// keyCost is the cost of sorting and encoding a key, expressed as the number of bytes that could be sent in the
	// same time.
	keyCost = 256
	// scanSpeed is the factor by which a scan may run faster than writing, because it sends nothing.
	scanSpeed = 4
)

// sortKeys passes the current key versions to a sort by revision, and measures them in the same scan.
func sortKeys(
	v *kv.View, sorting extsort.Resources, pace func(bytes int) error,
) (*mvcc.RevisionOrder, *keyMeasurement, error) {
	measured := newKeyMeasurement(v.Revision())
	isFirstScan := true // without enough disk space, the sort scans again later
	scan := func(f func(kv.KeyValue) error) error {
		return v.Current(func(version kv.KeyValue) error {
			if isFirstScan {
				measured.add(version)
			}
			return f(version)
		})
	}

	order, err := v.SortByRevision(scan, sorting, func() error { return pace(keyCost / scanSpeed) })
	isFirstScan = false
	return order, measured, err
}

// SumKeys returns the checksum that an export of the view would have. Errors come from the store or from ctx.
func SumKeys(ctx context.Context, v *kv.View) (KeysSum, error) {
	measured := newKeyMeasurement(v.Revision())
	err := v.Current(func(version kv.KeyValue) error {
		measured.add(version)
		return ctx.Err()
	})
	return measured.sum, err
}

// keyMeasurement adds up the size of the records that eachKey will produce, and the checksum of the keys.
type keyMeasurement struct {
	size  extent
	sum   KeysSum
	table *crc64.Table
	buf   []byte
}

func newKeyMeasurement(newest kv.Revision) *keyMeasurement {
	m := &keyMeasurement{table: crc64.MakeTable(crc64.ECMA)}
	m.size.add(revisionPlaceholder(newest))
	return m
}

func (m *keyMeasurement) add(version kv.KeyValue) {
	// Encode the record without its value, and add the value's size by calculation, so that large values are not read.
	valueBytes, valueSum := version.ValueBytes(), version.ValueSum()
	version.Value = nil
	r := encodeVersion(&m.buf, version, 0)

	encodedBytes := len(r.value)
	if valueBytes > 0 {
		encodedBytes += protowire.SizeTag(valueField) + protowire.SizeBytes(valueBytes)
	}
	m.size.addSized(len(r.key), encodedBytes)

	// Version 0 is a deletion in the view's own revision, which the file includes but which is not a key.
	if version.Version == 0 {
		return
	}

	// The checksum is the sum of a CRC for each key, which makes it independent of the order.
	m.buf = binary.BigEndian.AppendUint64(m.buf, valueSum)
	m.sum.Keys++
	m.sum.Hash += crc64.Checksum(m.buf[len(r.key):], m.table)
}

// eachKey passes a record for each current key version to add, in revision order.
//
// etcdutl takes a snapshot's revision from its last record when it raises the revision. If no key has the view's
// revision, as after an import that raised the revision, eachKey therefore ends with a placeholder for that revision.
func eachKey(keys *mvcc.RevisionOrder, newest kv.Revision, pace func(bytes int) error, add func(record) error) error {
	encoder := versionEncoder{
		revision: 1, // the revision of an empty store
		add:      func(r record) error { return cmp.Or(add(r), pace(keyCost+len(r.value))) },
	}
	if err := keys.Each(encoder.encode); err != nil {
		return err
	}

	if encoder.revision == newest {
		return nil
	}
	return add(revisionPlaceholder(newest))
}

// revisionPlaceholder returns an empty record for the revision, like the record that etcdutl itself adds.
func revisionPlaceholder(revision kv.Revision) record {
	return record{key: encodeRevision(revision, 0)}
}

// versionEncoder converts key versions to records, and numbers the records within each revision.
type versionEncoder struct {
	add      func(record) error // must not keep the record
	revision kv.Revision        // revision of the last version
	sub      uint64             // number of the next record within that revision
	buf      []byte
}

func (e *versionEncoder) encode(v kv.KeyValue) error {
	if v.ModRevision != e.revision {
		e.revision = v.ModRevision
		e.sub = 0
	}

	r := encodeVersion(&e.buf, v, e.sub)
	e.sub++
	return e.add(r)
}
