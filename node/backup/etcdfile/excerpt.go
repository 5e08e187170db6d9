package etcdfile

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

// maxExcerptBytes limits the memory for the keys and values of an Excerpt.
const maxExcerptBytes = 16 << 20

// ErrLargeExcerpt is wrapped by the error of ReadExcerpt if the wanted keys take too much memory.
var ErrLargeExcerpt = errors.New("too many keys are wanted")

// Excerpt is the current state of an etcd member's database, with only some of its keys.
type Excerpt struct {
	// Keys is sorted by key.
	Keys        []kv.KeyValue
	Leases      map[int64]bool
	Users       []auth.User
	Roles       []auth.Role
	AuthEnabled bool
}

// ReadExcerpt reads the database at path without modifying it. The excerpt has the keys for which wanted returns true.
// If wanted is nil, no keys are read, which is much faster. It returns ErrLargeExcerpt, or the same errors as
// OpenWithoutChecksum.
func ReadExcerpt(path string, wanted func(key []byte) bool) (e Excerpt, err error) {
	f := File{leases: map[int64]bool{}}
	err = catchDamage(func() error {
		if err := f.openDatabase(path); err != nil {
			return err
		}
		return f.db.View(func(tx *bbolt.Tx) error { return e.read(&f, bucketsOf(context.Background(), tx), wanted) })
	})
	if err := errors.Join(err, f.Close()); err != nil {
		return Excerpt{}, fmt.Errorf("database %s: %w", path, err)
	}
	return e, nil
}

func (e *Excerpt) read(f *File, tx buckets, wanted func(key []byte) bool) error {
	var statusErr, usersErr, rolesErr error
	_, e.AuthEnabled, statusErr = readAuthStatus(tx)
	e.Users, usersErr = decodeAll(tx, bucketUsers, &authpb.User{}, fromUser)
	e.Roles, rolesErr = decodeAll(tx, bucketRoles, &authpb.Role{}, fromRole)
	if err := errors.Join(statusErr, usersErr, rolesErr, f.readLeases(tx)); err != nil {
		return err
	}

	e.Leases = f.leases
	if wanted == nil {
		return nil
	}
	return e.readKeys(tx, wanted)
}

// readKeys passes over all versions, because etcd's database has no index of its keys.
func (e *Excerpt) readKeys(tx buckets, wanted func(key []byte) bool) error {
	const overheadBytes = 200 // of a map entry
	sizeOf := func(v kv.KeyValue) int { return overheadBytes + 2*len(v.Key) + len(v.Value) }

	current := map[string]kv.KeyValue{}
	size := 0
	err := eachVersion(tx, func(_ int, v kv.KeyValue) error {
		if !wanted(v.Key) {
			return nil
		}

		if old, exists := current[string(v.Key)]; exists {
			size -= sizeOf(old)
			delete(current, string(v.Key))
		}
		if v.Version > 0 {
			v = v.Clone()
			size += sizeOf(v)
			current[string(v.Key)] = v
		}

		if size > maxExcerptBytes {
			return ErrLargeExcerpt
		}
		return nil
	})

	e.Keys = slices.SortedFunc(maps.Values(current), func(a, b kv.KeyValue) int { return bytes.Compare(a.Key, b.Key) })
	return err
}
