package kv

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash"
	"hash/crc64"
	"io"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/mvcc"
)

// Hash returns a checksum of the logical state and the applied index it belongs to. It is equal on equal members: it
// does not depend on the batches in which entries were applied, on purged history, or on separated values. It reads
// every row, so it finds damage also in those that GC has yet to remove. Errors come from a View or ctx.
func (s *Store) Hash(ctx context.Context) (sum, applied uint64, err error) {
	v := s.View().Within(ctx, Budget{})
	defer v.Close()

	h := crc64.New(crc64.MakeTable(crc64.ECMA))
	m := v.meta
	m.Local = mvcc.Local{}
	_, _ = h.Write(m.append(nil))

	err = v.AllAt(mvcc.Latest, func(kv KeyValue) error {
		writeRow(h, kv.Key, mvcc.AppendVersion(nil, &kv))
		return nil
	})
	if err == nil {
		err = v.rows(nil, func(key, value []byte) error {
			switch key[0] {
			case mvcc.KindAttached, prefixLease, prefixAuth, prefixWindow:
				writeRow(h, key, value)
			}
			return ctx.Err()
		})
	}
	if err != nil {
		return 0, 0, fmt.Errorf("hash the store: %w", err)
	}

	if err := v.hashVersions(h, m.Revision); err != nil {
		return 0, 0, fmt.Errorf("hash the store: %w", err)
	}
	return h.Sum64(), v.meta.Index, nil
}

// KeysHash is a checksum of all versions that a read at any revision up to At can see.
type KeysHash struct {
	Sum uint32
	// At is the newest revision in the checksum, Revision the store's, and Compacted the oldest one that can be read.
	At, Revision, Compacted Revision
}

// HashKeys is etcd's HashKV. It returns the same sum on members with the same compacted revision and the same data up
// to revision at; 0 is the newest. It returns ErrCompacted or ErrFutureRevision if at cannot be read, and the
// errors of ctx and b.
func (s *Store) HashKeys(ctx context.Context, at Revision, b Budget) (KeysHash, error) {
	v := s.View().Within(ctx, b)
	defer v.Close()

	if at == 0 {
		at = v.State.Revision
	}
	if err := v.State.CheckRevision(at); err != nil {
		return KeysHash{}, err
	}

	h := crc64.New(crc64.MakeTable(crc64.ECMA))
	if err := v.hashVersions(h, at); err != nil {
		return KeysHash{}, fmt.Errorf("hash the store: %w", err)
	}

	sum := h.Sum64()
	return KeysHash{
		Sum:       uint32(sum) ^ uint32(sum>>32),
		At:        at,
		Revision:  v.State.Revision,
		Compacted: v.State.Compacted,
	}, nil
}

// hashVersions adds the state at the compacted revision, and all later events up to revision at.
func (v *View) hashVersions(h hash.Hash, at Revision) error {
	base := v.State.Compacted
	if base > 0 {
		err := v.AllAt(base, func(kv KeyValue) error {
			writeRow(h, kv.Key, mvcc.AppendVersion(nil, &kv))
			return nil
		})
		if err != nil {
			return err
		}
	}
	return v.Events(base, func(e Event) bool {
		if e.KV.ModRevision > at {
			return false
		}
		if e.KV.ModRevision > base {
			writeRow(h, binary.BigEndian.AppendUint64(nil, uint64(e.KV.ModRevision)), nil)
			writeRow(h, e.KV.Key, mvcc.AppendVersion(nil, &e.KV))
		}
		return true
	})
}

// writeRow adds a row to a hash, which never fails.
func writeRow(h io.Writer, key, value []byte) {
	_, _ = h.Write(codec.AppendBytes(codec.AppendBytes(nil, key), value))
}
