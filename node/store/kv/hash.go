package kv

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc64"

	"raftsman.dev/node/disk/extsort"
	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/mvcc"
)

// hashSortBytes is the memory in which Hash sorts the references to large, separately stored values. Hash writes no
// scratch file, so it rescans the keys about once for every 50,000 such values.
const hashSortBytes = 16 << 20

// Hash returns a checksum of the logical state, and the applied index that it belongs to. Members with the same state
// get the same checksum, regardless of how entries were batched, how far garbage collection (GC) has come, and which
// values are stored separately. Hash reads every row, so it also finds corruption in rows that GC has yet to remove. It
// returns a View's read errors, or the error of ctx.
func (s *Store) Hash(ctx context.Context) (sum, applied uint64, err error) {
	v := s.View().Within(ctx, Budget{})
	defer v.Close()

	// The checksum has four parts: the store's metadata without the fields that differ between members, the live keys,
	// the rows of leases, users and deduplication, and the versions that are not compacted.
	m := v.meta
	m.Local = mvcc.Local{}
	h := rowHash{pending: m.append(nil)}

	err = v.AllAt(mvcc.Latest, func(kv KeyValue) error {
		h.addVersion(&kv)
		return nil
	})
	if err == nil {
		err = v.rows(nil, func(key, value []byte) error {
			switch key[0] {
			case mvcc.KindAttached, prefixLease, prefixAuth, prefixWindow, prefixStaged:
				h.addRow(key, value)
			}
			return ctx.Err()
		})
	}
	if err != nil {
		return 0, 0, fmt.Errorf("hash the store: %w", err)
	}

	versions, err := v.hashVersions(m.Revision)
	if err != nil {
		return 0, 0, fmt.Errorf("hash the store: %w", err)
	}

	// The checksum covers large values only through the hashes in their version rows. Verify that the values match.
	readable := func(f func(KeyValue) error) error { return v.readableVersions(m.Revision, f) }
	if err := v.CheckValues(readable, extsort.Resources{MemoryBytes: hashSortBytes}); err != nil {
		return 0, 0, fmt.Errorf("hash the store: %w", err)
	}

	h.pending = binary.LittleEndian.AppendUint64(h.pending, versions)
	return h.sum(), v.meta.Index, nil
}

// KeysHash is a checksum of all versions that a read at any revision up to At can see.
type KeysHash struct {
	Sum uint32
	// At is the newest revision in the checksum, Revision the store's, and Compacted the oldest one that can be read.
	At, Revision, Compacted Revision
}

// HashKeys implements etcd's HashKV. It returns the same sum on members with the same compacted revision and the same
// data up to the revision at, where 0 means the newest. It returns ErrCompacted or ErrFutureRevision if at cannot be
// read, and the errors of ctx and b.
//
// It does not read separately stored values, so its duration depends on the number of versions and not on their size.
// Corruption of such a value is found by the background check of the store's files, and by any read of the value.
func (s *Store) HashKeys(ctx context.Context, at Revision, b Budget) (KeysHash, error) {
	v := s.View().Within(ctx, b)
	defer v.Close()

	if at == 0 {
		at = v.State.Revision
	}
	if err := v.State.CheckRevision(at); err != nil {
		return KeysHash{}, err
	}

	sum, err := v.hashVersions(at)
	if err != nil {
		return KeysHash{}, fmt.Errorf("hash the store: %w", err)
	}

	return KeysHash{
		Sum:       uint32(sum) ^ uint32(sum>>32),
		At:        at,
		Revision:  v.State.Revision,
		Compacted: v.State.Compacted,
	}, nil
}

// hashVersions returns a checksum of the versions that readableVersions visits. It covers each value through its XXH64,
// which for a separately stored value is available in the version row.
func (v *View) hashVersions(at Revision) (uint64, error) {
	var h rowHash
	err := v.readableVersions(at, func(kv KeyValue) error {
		h.addVersion(&kv)
		return v.AddWork(command.KeyWork(len(kv.Key) + len(kv.Value)))
	})
	return h.sum(), err
}

// readableVersions calls f for the keys at the compacted revision, and then for all later events up to the revision at.
// Separately stored values are omitted.
func (v *View) readableVersions(at Revision, f func(KeyValue) error) error {
	base := v.State.Compacted
	if base > 0 {
		if err := v.AllAt(base, f); err != nil {
			return err
		}
	}

	var stopped error
	err := v.BareEvents(base+1, func(e Event) bool {
		if e.KV.ModRevision > at {
			return false
		}
		stopped = f(e.KV)
		return stopped == nil
	})
	return cmp.Or(err, stopped)
}

// rowHash computes the CRC-64 of a sequence of rows. It collects rows before it hashes them, because package crc64
// processes a short input byte by byte, which is several times slower.
type rowHash struct {
	crc     uint64
	pending []byte // the input that crc does not cover yet
}

// rowHashBytes is how much input a rowHash collects.
const rowHashBytes = 16 << 10

// addVersion adds kv. The result does not depend on whether the value is stored separately.
func (h *rowHash) addVersion(kv *KeyValue) {
	var room [64]byte
	h.addRow(kv.Key, binary.LittleEndian.AppendUint64(mvcc.AppendMetadata(room[:0], kv), kv.ValueSum()))
}

func (h *rowHash) addRow(key, value []byte) {
	h.pending = codec.AppendBytes(codec.AppendBytes(h.pending, key), value)
	if len(h.pending) >= rowHashBytes {
		h.flush()
	}
}

func (h *rowHash) flush() {
	h.crc = crc64.Update(h.crc, crc64.MakeTable(crc64.ECMA), h.pending)
	h.pending = h.pending[:0]
}

func (h *rowHash) sum() uint64 {
	h.flush()
	return h.crc
}
