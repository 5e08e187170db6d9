package etcdfile

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"slices"

	"go.etcd.io/bbolt"

	"raftsman.dev/node/store/kv"
)

// Digest lets the members of an etcd cluster compare their keys. etcd's database has no checksums, so only such a
// comparison reveals a damaged value.
//
// Members stop at different revisions, so a digest has checksums for several of them: the last two multiples of each
// power of two. The closer two members are, the later is the last revision that they share:
//
//	at revision 21   21 20    18 16    8
//	at revision 19         19 18 16 12 8
type Digest struct {
	// Compacted is the compacted revision. Digests with different values cannot be compared.
	Compacted int64
	// Sums maps a revision to the CRC-32C of all versions that a client can read or watch up to that revision. It does
	// not depend on how far etcd has come with deleting the compacted versions.
	Sums map[int64]uint32
}

// ReadDigest reads all keys of the database at path, without modifying the file. It sorts them like Open. The error
// wraps ErrInvalid if the database is visibly damaged.
func ReadDigest(ctx context.Context, path, scratch string) (d Digest, err error) {
	pages, err := os.Open(path)
	if err != nil {
		return Digest{}, err
	}
	defer pages.Close()

	f := &File{history: true, Contents: kv.Contents{Revision: 1}}
	read := func(tx *bbolt.Tx) error {
		if err := checkTrees(ctx, tx, pages); err != nil {
			return err
		}

		findNewest := func(tx buckets) error { return f.findNewest(ctx, tx, SortingIn(scratch)) }
		sum := func(tx buckets) error { return d.read(f, tx) }
		for _, step := range []func(buckets) error{f.readMeta, f.findHead, findNewest, sum} {
			if err := step(bucketsOf(ctx, tx)); err != nil {
				return err
			}
		}
		return nil
	}

	err = catchDamage(func() error {
		if err := f.openDatabase(path); err != nil {
			return err
		}
		return f.db.View(read)
	})
	if err := errors.Join(err, f.Close()); err != nil {
		return Digest{}, fmt.Errorf("database %s: %w", path, err)
	}
	return d, nil
}

func (d *Digest) read(f *File, tx buckets) error {
	d.Compacted = int64(f.Contents.Revision)
	d.Sums = map[int64]uint32{}
	hash := crc32.New(crc32.MakeTable(crc32.Castagnoli))

	pending := digestRevisions(d.Compacted, int64(f.Head))
	recordBefore := func(revision kv.Revision) {
		for len(pending) > 0 && pending[0] < int64(revision) {
			d.Sums[pending[0]] = hash.Sum32()
			pending = pending[1:]
		}
	}

	var header []byte
	err := eachVersion(tx, func(number int, v kv.KeyValue) error {
		recordBefore(v.ModRevision)

		// Versions of etcd differ in whether they keep a deletion at the compacted revision, so none counts.
		isCompacted := f.inContents(v) && (!f.newest.has(number) || v.Version == 0)
		if isCompacted || len(v.Key) == 0 {
			return nil
		}

		header = header[:0]
		for _, n := range [...]int64{int64(v.CreateRevision), int64(v.ModRevision), v.Version, v.Lease} {
			header = binary.AppendVarint(header, n)
		}
		hash.Write(header)
		hash.Write(v.Key)
		hash.Write(v.Value)
		return nil
	})
	recordBefore(f.Head + 1)
	return err
}

// digestRevisions returns the revisions for which a digest has checksums, in ascending order.
func digestRevisions(compacted, head int64) []int64 {
	revisions := []int64{compacted}
	for shift := 0; head>>shift > 0; shift++ {
		multiples := head >> shift
		revisions = append(revisions, max(compacted, multiples<<shift), max(compacted, (multiples-1)<<shift))
	}

	slices.Sort(revisions)
	return slices.Compact(revisions)
}
