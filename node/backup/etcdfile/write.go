package etcdfile

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc64"
	"io"

	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

// Export is the file of one state of a store, measured and ready to be written.
type Export struct {
	buckets []bucket // sorted by name
	pages   int64
	sum     KeysSum
}

// KeysSum is a checksum of all keys with their values, revisions, versions and leases. It does not depend on their order, on
// the history, or on the revision of the store.
type KeysSum struct {
	Keys int64
	Hash uint64
}

// String returns the number of keys and the hash.
func (s KeysSum) String() string { return fmt.Sprintf("%d:%016x", s.Keys, s.Hash) }

// bucket is a bucket of the file. each passes its records to add, in the order of their keys.
type bucket struct {
	name string
	size extent
	each func(add func(record) error) error
}

// NewExport measures the file of a view, for which it reads all keys and values. The view must stay open until the file is
// written. sortBytes bounds the memory for sorting the keys; less of it means more scans. Measuring and writing call pace
// for every key, with its cost in bytes. pace may pause them briefly, or end them with an error.
func NewExport(v *kv.View, sortBytes int, pace func(bytes int) error) (*Export, error) {
	state, err := v.Auth()
	if err != nil {
		return nil, err
	}
	buckets, err := authBuckets(state)
	if err != nil {
		return nil, err
	}
	keys, sum, err := keyBucket(v, sortBytes, pace)
	if err != nil {
		return nil, err
	}
	leases, err := leaseBucket(v)
	if err != nil {
		return nil, err
	}
	meta := bucketOf(bucketMeta, record{[]byte(keyCompacted), encodeRevision(v.Revision(), 0)}, record{[]byte(keyStorageVersion), []byte(StorageVersion)})
	e := &Export{buckets: append(buckets, keys, leases, meta), pages: metaPages + 1, sum: sum}
	for _, b := range e.buckets {
		e.pages += b.size.maxPages()
	}
	return e, nil
}

// Bytes returns the size of the database, without the checksum that follows it.
func (e *Export) Bytes() int64 { return e.pages * pageBytes }

// KeysSum returns the checksum of the view's keys.
func (e *Export) KeysSum() KeysSum { return e.sum }

// Write writes the database and returns its checksum, which must follow it in the file. out may wait.
func (e *Export) Write(out io.Writer) (sum []byte, err error) {
	hash := sha256.New()
	w := &pageWriter{out: io.MultiWriter(out, hash)}
	w.writeMeta(e.pages)
	var roots []child
	for _, b := range e.buckets {
		root, err := w.writeTree(b.each)
		if err != nil {
			return nil, err
		}
		roots = append(roots, child{[]byte(b.name), root})
	}
	if err := w.writeRoot(roots, e.pages); err != nil {
		return nil, err
	}
	return hash.Sum(nil), nil
}

// bucketOf returns a bucket of records that are in memory, and sorted.
func bucketOf(name string, records ...record) bucket {
	return bucketFrom(name, records, func(r record) record { return r })
}

// bucketFrom returns a bucket with one record for each of the sorted items.
func bucketFrom[T any](name string, items []T, encode func(T) record) bucket {
	b := bucket{name: name, each: func(add func(record) error) error {
		for _, item := range items {
			if err := add(encode(item)); err != nil {
				return err
			}
		}
		return nil
	}}
	for _, item := range items {
		b.size.add(encode(item))
	}
	return b
}

// leaseBucket reads all leases at once, so that no iterator stays open while the receiver of the file is slow.
func leaseBucket(v *kv.View) (bucket, error) {
	var all []kv.Lease
	err := v.Leases(func(l kv.Lease) bool { all = append(all, l); return true })
	return bucketFrom(bucketLeases, all, encodeLease), err
}

// authBuckets returns the buckets of users and roles. They do not contain the key for tokens.
func authBuckets(s *auth.State) ([]bucket, error) {
	var users, roles []record
	for _, u := range s.Users() {
		value, err := proto.Marshal(toUser(u))
		if err != nil {
			return nil, err
		}
		users = append(users, record{[]byte(u.Name), value})
	}
	for _, r := range s.Roles() {
		value, err := proto.Marshal(toRole(r))
		if err != nil {
			return nil, err
		}
		roles = append(roles, record{[]byte(r.Name), value})
	}
	enabled := record{[]byte(keyAuthEnabled), []byte{0}}
	if s.Enabled() {
		enabled.value[0] = 1
	}
	revision := record{[]byte(keyAuthRevision), binary.BigEndian.AppendUint64(nil, s.Revision())}
	return []bucket{bucketOf(bucketAuth, enabled, revision), bucketOf(bucketRoles, roles...), bucketOf(bucketUsers, users...)}, nil
}

// Looking up a key costs about as much as sending keyCost bytes. A scan sends nothing, and may be scanSpeed times as fast.
const keyCost, scanSpeed = 256, 4

// keyBucket measures the current versions, and returns the bucket that reads them again in the order of their revisions.
//
// etcdutl raises the revision from that of the last record. If no version has the revision of the view, as after an import that
// raised it, the bucket therefore ends with an empty record, like the one that etcdutl itself adds.
func keyBucket(v *kv.View, sortBytes int, pace func(bytes int) error) (_ bucket, sum KeysSum, err error) {
	b, mark := bucket{name: bucketKeys}, record{key: encodeRevision(v.Revision(), 0)}
	b.size.add(mark)
	b.each = func(add func(record) error) error {
		e := versionEncoder{revision: 1} // that of an empty store
		e.add = func(r record) error { return cmp.Or(add(r), pace(keyCost+len(r.value))) }
		if err := v.CurrentByRevision(sortBytes, func() error { return pace(keyCost / scanSpeed) }, e.encode); err != nil || e.revision == v.Revision() {
			return err
		}
		return add(mark)
	}
	table := crc64.MakeTable(crc64.ECMA)
	measure := versionEncoder{add: func(r record) error {
		if b.size.add(r); len(r.key) == revisionBytes { // not a deletion
			sum.Keys, sum.Hash = sum.Keys+1, sum.Hash+crc64.Checksum(r.value, table)
		}
		return pace((keyCost + len(r.value)) / scanSpeed)
	}}
	err = v.Current(measure.encode)
	return b, sum, err
}

// versionEncoder converts versions to records, and numbers those of one revision.
type versionEncoder struct {
	add      func(record) error // must not keep the value
	revision kv.Revision        // of the last version
	sub      uint64             // number of the next version of that revision
	buf      []byte
}

func (e *versionEncoder) encode(v kv.KeyValue) error {
	if v.ModRevision != e.revision {
		e.revision, e.sub = v.ModRevision, 0
	}
	r, err := encodeVersion(e.buf[:0], v, e.sub)
	if err != nil {
		return err
	}
	e.sub, e.buf = e.sub+1, r.value
	return e.add(r)
}
