package etcdfile

import (
	"bytes"
	"errors"
	"io"
	"slices"

	"raftsman.dev/node/store/kv"
)

// Early builds of release 0.2.0 wrote the buckets in the order auth, authRoles, authUsers, key, lease and meta. A store
// needs the revision and the leases before the keys, so such a file is read in two passes: Scan skips the keys, and
// Rescan reads only the keys. Neither pass needs a temporary file, or memory that depends on the number of keys.

// firstPass holds what Rescan needs to know about the stream that Scan has read.
type firstPass struct {
	bounds Bounds
	sum    []byte
}

// NeedsRescan reports whether the file has its keys first. Scan has then read and verified the whole stream, and only
// the File that Rescan returns provides Contents.Versions.
func (f *File) NeedsRescan() bool { return f.firstPass != nil }

// startsKeysFirst reports whether the first bucket of a stream, which was read as the meta bucket, is the auth bucket.
func startsKeysFirst(first buckets) bool {
	var keys []string
	err := first(bucketMeta, func(key, _ []byte) error {
		keys = append(keys, string(key))
		return nil
	})
	return err == nil && slices.Equal(keys, []string{keyAuthEnabled, keyAuthRevision})
}

// readAroundKeys is the first pass. It continues after the first bucket, which was read as the meta bucket.
func (s *scanner) readAroundKeys(first buckets) error {
	f := s.file
	s.pages.roots[0].key = []byte(bucketAuth)
	rolesAndUsers, err := s.readIntoMemory(bucketRoles, bucketUsers)
	if err != nil {
		return err
	}
	err = f.readAuth(func(name string, visit func(key, value []byte) error) error {
		if name == bucketAuth {
			return first(bucketMeta, visit)
		}
		return rolesAndUsers(name, visit)
	})
	if err != nil {
		return err
	}

	if err := s.pages.skipBuckets(bucketKeys); err != nil {
		return err
	}
	if err := s.readLeases(); err != nil {
		return err
	}
	meta, err := s.readIntoMemory(bucketMeta)
	if err != nil {
		return err
	}
	if err := s.readRevision(meta); err != nil {
		return err
	}
	if err := s.pages.readEnd(); err != nil {
		return err
	}

	f.firstPass = &firstPass{bounds: s.bounds, sum: s.pages.hash.Sum(nil)}
	return nil
}

// Rescan is the second pass over a file for which NeedsRescan is true. stream must have the same content as the stream
// that Scan has read, or the iteration over Contents.Versions ends with an error. Otherwise, the result and the errors
// are the same as for Scan.
func (f *File) Rescan(stream io.Reader) (*File, error) {
	second := *f
	second.firstPass = nil
	second.decompressor = nil
	s, err := newScanner(&second, stream, f.firstPass.bounds)
	if err != nil {
		return nil, err
	}

	second.Contents.Versions = sequence(func(visit func(kv.KeyValue) error) error {
		return s.readOnlyKeys(f.firstPass.sum, visit)
	})
	return &second, nil
}

// readOnlyKeys calls visit for each key version in a stream whose pages must have the SHA-256 sum.
func (s *scanner) readOnlyKeys(sum []byte, visit func(kv.KeyValue) error) error {
	if err := s.pages.readMetaPages(); err != nil {
		return err
	}
	if err := s.pages.skipBuckets(bucketAuth, bucketRoles, bucketUsers); err != nil {
		return err
	}
	if err := s.readKeys(visit); err != nil {
		return err
	}
	if err := s.pages.skipBuckets(bucketLeases, bucketMeta); err != nil {
		return err
	}
	if err := s.pages.readEnd(); err != nil {
		return err
	}

	if !bytes.Equal(s.pages.hash.Sum(nil), sum) {
		return errors.New("the snapshot was replaced while it was read: try again")
	}
	return nil
}

// skipBuckets reads the next buckets, which must have the given names, and discards their records.
func (p *pageReader) skipBuckets(names ...string) error {
	for _, name := range names {
		if err := p.readBucket(name, func(record) error { return nil }); err != nil {
			return err
		}
	}
	return nil
}
