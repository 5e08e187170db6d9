package etcdfile

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/disk/extsort"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/limit"
)

// ErrInvalid is wrapped by the errors for a file that is damaged, incomplete or not a snapshot.
var ErrInvalid = errors.New("not a valid snapshot: use another one, or save a new one with `etcdctl snapshot save`")

// ErrNoChecksum is wrapped by the error for a complete database without a snapshot checksum, such as the file
// member/snap/db in etcd's data directory.
var ErrNoChecksum = errors.New("the file is a database that does not end with a checksum")

// ErrTooNew is wrapped by the error for a file with an unknown storage version.
var ErrTooNew = errors.New("use a snapshot of etcd 3.8 or older, or a newer version of Raftsman")

// readableVersions are the etcd storage versions that are known to use this format. Files from etcd 3.5 and older have
// no storage version. Version 3.8 is known from its first alpha release, whose schema is that of 3.7.
var readableVersions = []string{"", "3.6", "3.7", "3.8"}

// File is an open etcd snapshot file, which is a bbolt database. Its key bucket holds one record for each version (a
// put or a deletion) of a key, in revision order. File presents these records as a state, Contents, and the events that
// follow that state:
//
//	opened with                         Contents.Revision        Events
//	Open, OpenAtHead                    the latest revision      none
//	OpenWithHistory                     the compacted revision   all later changes
//
// Unless Streamed is set, the whole file has been verified, and File uses one bit of memory for each version in the
// file.
type File struct {
	// Contents is the state in the file. If authentication is enabled, it has a new random key for signing tokens.
	// Contents.Versions can be read until Close.
	Contents kv.Contents
	// Keys is the number of keys. Detached is the number of keys whose lease is not in the file. etcd keeps such keys
	// forever, so Contents has them without a lease.
	Keys, Detached int

	// Head is the file's latest revision. It equals Contents.Revision unless the file was opened with its history.
	Head kv.Revision
	// NoChecksum is set if the file has no checksum, so that damage within a value cannot be detected. If the file
	// comes from a data directory, it may also lack the last writes, which were only in etcd's log.
	NoChecksum bool
	// Streamed is set if the file was opened by Scan. Its keys are then only verified and counted as they are read.
	Streamed bool
	// Bytes is the total size of a streamed file's pages, and ReadBytes is how much of that has been read.
	Bytes, ReadBytes int64
	// decompressor is set if a streamed file is compressed.
	decompressor io.Closer
	// firstPass is set if a streamed file must be read a second time (see NeedsRescan).
	firstPass *firstPass

	// unsupportedEntries holds the fields notes, longKeys and skipsLongKeys, which describe the data that Raftsman
	// cannot store unchanged.
	unsupportedEntries
	// keepsLeases is set if keys keep their lease IDs even if the lease is not in the file.
	keepsLeases bool

	// history is set if the file was opened with its history.
	history bool
	db      *bbolt.DB
	events  iter.Seq2[kv.KeyValue, error]
	records int       // number of records in the key bucket
	newest  recordSet // the numbers, from 1, of the records that are the last of their key in Contents
	// leases holds the IDs of the file's leases, and importCheck collects the keys for CheckLimits.
	leases      map[int64]bool
	importCheck kv.ImportCheck
}

// Open verifies a snapshot file's checksum and reads the file, without modifying it. It sorts the keys in the directory
// scratch, or more slowly in memory if that directory has no space. Once ctx is done, Open and all reads of the
// versions fail with the context's error.
//
// The error wraps ErrInvalid if the file is damaged, incomplete or not a snapshot, and ErrNoChecksum if only the
// checksum is missing. Open also fails if the file cannot be read, is locked by a running etcd, has a storage version
// that is too new, or has users and roles that exceed the size limit.
func Open(ctx context.Context, path, scratch string) (*File, error) {
	return open(ctx, path, scratch, openOptions{})
}

// OpenWithHistory is like Open, for a caller that replays Events. Contents.Versions are the versions at the file's
// compacted revision, and keep their lease IDs. The leases, users and roles in Contents are the ones at Head.
func OpenWithHistory(ctx context.Context, path, scratch string) (*File, error) {
	return open(ctx, path, scratch, openOptions{history: true, keepLeases: true})
}

// OpenAtHead is like OpenWithHistory, but treats the file as compacted at Head. Use it if the history cannot be
// replayed.
func OpenAtHead(ctx context.Context, path, scratch string) (*File, error) {
	return open(ctx, path, scratch, openOptions{keepLeases: true})
}

// OpenWithoutChecksum is like Open, but also accepts a file without a checksum. If there is a checksum, it is verified.
func OpenWithoutChecksum(ctx context.Context, path, scratch string) (*File, error) {
	return open(ctx, path, scratch, openOptions{optionalChecksum: true})
}

// OpenDatabaseWithHistory is like OpenWithHistory, but also accepts a file without a checksum.
func OpenDatabaseWithHistory(ctx context.Context, path, scratch string) (*File, error) {
	return open(ctx, path, scratch, openOptions{history: true, keepLeases: true, optionalChecksum: true})
}

type openOptions struct {
	history          bool
	keepLeases       bool
	optionalChecksum bool
}

func open(ctx context.Context, path, scratch string, options openOptions) (*File, error) {
	hasSum, err := verifySum(ctx, path)
	if err != nil {
		return nil, fmt.Errorf("snapshot %s: %w", path, err)
	}

	f := &File{NoChecksum: !hasSum, history: options.history, leases: map[int64]bool{}}
	f.keepsLeases = options.keepLeases
	err = catchDamage(func() error {
		if err := f.openDatabase(path); err != nil {
			return err
		}
		if f.NoChecksum && !options.optionalChecksum {
			return ErrNoChecksum
		}
		return f.read(ctx, path, SortingIn(scratch))
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("snapshot %s: %w", path, err), f.Close())
	}
	return f, nil
}

// CheckLimits returns an error that lists each fixed limit (see package limit) that the file's data exceeds. The limits
// for users and roles have already been checked by Open.
func (f *File) CheckLimits() error {
	err := f.importCheck.Check(len(f.Contents.Leases))
	if err == nil {
		return nil
	}

	remedy := "change it at the source, and try again"
	if errors.Is(err, limit.ErrKeyBytes) {
		remedy += ", or import a snapshot file with --skip-long-keys"
	}
	return fmt.Errorf("%w\nThe data exceeds fixed limits of Raftsman: %s", err, remedy)
}

// Close closes the file.
func (f *File) Close() error {
	switch {
	case f.db != nil:
		return f.db.Close()
	case f.decompressor != nil:
		_ = f.decompressor.Close() // it would only repeat a read error
	}
	return nil
}

// verifySum checks that the file ends with the SHA-256 of the preceding bytes. A file that consists only of whole pages
// has no checksum.
func verifySum(ctx context.Context, path string) (present bool, err error) {
	file, err := os.Open(path)
	if err != nil {
		return false, err
	}
	defer file.Close()

	info, err := file.Stat()
	if err != nil {
		return false, err
	}
	if info.IsDir() {
		return false, errors.New("it is a directory: specify a file, such as member/snap/db in etcd's data directory")
	}

	const sectorBytes = 512 // every page size is a multiple of this
	rest := info.Size() % sectorBytes
	if info.Size() < sectorBytes || (rest != 0 && rest != sha256.Size) {
		return false, fmt.Errorf("the file has %d bytes and does not end with a checksum: %w", info.Size(), ErrInvalid)
	}
	if rest == 0 {
		return false, nil
	}
	return true, compareSum(ctx, file, info.Size()-sha256.Size)
}

// compareSum checks that the first size bytes of stream are followed by their SHA-256, and by nothing else.
func compareSum(ctx context.Context, stream io.Reader, size int64) error {
	hash := sha256.New()
	const stepBytes = 4 << 20
	for ; size > 0; size -= stepBytes {
		if err := ctx.Err(); err != nil {
			return err
		}
		if _, err := io.CopyN(hash, stream, min(size, stepBytes)); err != nil {
			return err
		}
	}

	sum, err := io.ReadAll(stream)
	if err != nil {
		return err
	}
	if !bytes.Equal(sum, hash.Sum(nil)) {
		return fmt.Errorf("the checksum is wrong: %w", ErrInvalid)
	}
	return nil
}

// catchDamage runs read, and converts bbolt's panics on damaged pages into errors. A valid checksum does not rule out
// such pages, because etcd computes it from whatever its disk returns. bbolt's own consistency check is unusable here,
// because it panics on another goroutine.
func catchDamage(read func() error) (err error) {
	before := debug.SetPanicOnFault(true) // the file is memory-mapped
	defer debug.SetPanicOnFault(before)

	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("the database is damaged (%v): %w", r, ErrInvalid)
		}
	}()
	return read()
}

// openDatabase opens the bbolt database, and checks that the file is not truncated.
func (f *File) openDatabase(path string) (err error) {
	f.db, err = bbolt.Open(path, 0, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	if errors.Is(err, bolterrors.ErrTimeout) {
		return errors.New("a running etcd has locked the file: stop it, or use `etcdctl snapshot save`")
	}
	if err != nil {
		return fmt.Errorf("%w: %w", err, ErrInvalid)
	}

	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	return f.db.View(func(tx *bbolt.Tx) error {
		if info.Size() < tx.Size() {
			return fmt.Errorf("the file is truncated: it has %d of %d bytes: %w", info.Size(), tx.Size(), ErrInvalid)
		}
		return nil
	})
}

// read validates all records in the database, and loads everything except for the key versions into memory.
func (f *File) read(ctx context.Context, path string, sorting extsort.Resources) error {
	pages, err := os.Open(path)
	if err != nil {
		return err
	}
	defer pages.Close()
	if err := f.db.View(func(tx *bbolt.Tx) error { return checkTrees(ctx, tx, pages) }); err != nil {
		return err
	}

	versions := func(tx buckets, visit func(kv.KeyValue) error) error {
		return f.eachCurrent(tx, func(v kv.KeyValue, _ bool) error { return visit(v) })
	}
	f.Contents = kv.Contents{Revision: 1, Versions: f.sequence(ctx, versions), Interrupted: ctx.Err}
	f.events = f.sequence(ctx, f.eachEvent)
	return f.db.View(func(tx *bbolt.Tx) error { return f.readBuckets(ctx, tx, sorting) })
}

func (f *File) readBuckets(ctx context.Context, tx *bbolt.Tx, sorting extsort.Resources) error {
	if tx.Bucket([]byte(bucketKeys)) == nil || tx.Bucket([]byte(bucketMeta)) == nil {
		return fmt.Errorf("the file is not an etcd database: %w", ErrInvalid)
	}

	// Each step uses the results of the earlier steps. The last three each make one pass over the key bucket, and need
	// the compacted revision and the leases.
	findNewest := func(tx buckets) error { return f.findNewest(ctx, tx, sorting) }
	steps := []func(buckets) error{f.readMeta, f.readLeases, f.readAuth, f.findHead, findNewest, f.countKeys}
	for _, step := range steps {
		if err := step(bucketsOf(ctx, tx)); err != nil {
			return err
		}
	}
	return nil
}

// buckets abstracts over a bbolt transaction and a stream. It calls visit for each record in the named bucket, and
// treats a missing bucket as empty.
type buckets func(name string, visit func(key, value []byte) error) error

func bucketsOf(ctx context.Context, tx *bbolt.Tx) buckets {
	return func(name string, visit func(key, value []byte) error) error {
		b := tx.Bucket([]byte(name))
		if b == nil {
			return nil
		}
		return b.ForEach(func(key, value []byte) error { return cmp.Or(visit(key, value), ctx.Err()) })
	}
}

// eachRecord calls visit for each record in the named bucket, and checks that the keys are in ascending order.
func eachRecord(tx buckets, name string, visit func(record) error) error {
	var last []byte
	return tx(name, func(key, value []byte) error {
		if bytes.Compare(key, last) <= 0 {
			return invalidRecord(name, key)
		}
		last = key
		return visit(record{key, value})
	})
}

func invalidRecord(bucket string, key []byte) error {
	return fmt.Errorf("record %.64x of bucket %s is damaged: %w", key, bucket, ErrInvalid)
}

// readMeta sets Contents.Revision to the compacted revision, and checks the storage version.
func (f *File) readMeta(tx buckets) error {
	return eachRecord(tx, bucketMeta, func(r record) error {
		switch string(r.key) {
		case keyCompacted, keyCompactScheduled:
			revision, _, ok := decodeRevision(r.value)
			if !ok {
				return invalidRecord(bucketMeta, r.key)
			}
			f.Contents.Revision = max(f.Contents.Revision, revision)

		case keyStorageVersion:
			version := strings.TrimSuffix(string(r.value), ".0")
			if !slices.Contains(readableVersions, version) {
				return fmt.Errorf("storage version %.20q is not supported: %w", r.value, ErrTooNew)
			}
		}
		return nil
	})
}

func (f *File) readLeases(tx buckets) error { return eachRecord(tx, bucketLeases, f.addLease) }

func (f *File) addLease(r record) error {
	l, ok := decodeLease(r.value)
	if !ok || f.leases[l.ID] {
		return invalidRecord(bucketLeases, r.key)
	}
	l = f.normalizeLease(l)

	f.leases[l.ID] = true
	f.Contents.Leases = append(f.Contents.Leases, l)
	return nil
}

func (f *File) readAuth(tx buckets) error {
	revision, enabled, statusErr := readAuthStatus(tx)
	users, usersErr := decodeAll(tx, bucketUsers, &authpb.User{}, fromUser)
	roles, rolesErr := decodeAll(tx, bucketRoles, &authpb.Role{}, fromRole)
	if err := errors.Join(statusErr, usersErr, rolesErr); err != nil {
		return err
	}

	tokenKey := ""
	if enabled {
		tokenKey = rand.Text()
	}
	state, notes, err := auth.Adopt(revision, tokenKey, users, roles)
	if err != nil {
		return fmt.Errorf("%w: correct the users and roles at the source, and save a new snapshot", err)
	}
	f.Contents.Auth = state
	f.notes = append(f.notes, notes...)
	return nil
}

// readAuthStatus returns the revision of the users and roles, and whether authentication is enabled.
func readAuthStatus(tx buckets) (revision uint64, enabled bool, err error) {
	revision = 1
	err = eachRecord(tx, bucketAuth, func(r record) error {
		name := string(r.key)
		switch {
		case name == keyAuthRevision && len(r.value) == 8:
			revision = binary.BigEndian.Uint64(r.value)
		case name == keyAuthEnabled && len(r.value) == 1 && r.value[0] <= 1:
			enabled = r.value[0] == 1
		default: // Ignoring an unknown record could cause the data to be served without access control.
			return invalidRecord(bucketAuth, r.key)
		}
		return nil
	})
	return revision, enabled, err
}

// decodeAll decodes each record in the bucket into message, and returns the converted results.
func decodeAll[M proto.Message, T any](tx buckets, bucket string, message M, convert func(M) T) ([]T, error) {
	var all []T
	err := eachRecord(tx, bucket, func(r record) error {
		if err := unmarshal(r.value, message); err != nil {
			return invalidRecord(bucket, r.key)
		}
		all = append(all, convert(message))
		return nil
	})
	return all, err
}

// eachVersion calls visit for each record in the key bucket, numbered from 1. A deletion has version 0, and a
// placeholder that only records a revision has no key. The key and the value are only valid during the transaction.
func eachVersion(tx buckets, visit func(number int, v kv.KeyValue) error) error {
	number := 0
	return eachRecord(tx, bucketKeys, func(r record) error {
		v, ok := decodeVersion(r)
		if !ok {
			return invalidRecord(bucketKeys, r.key)
		}
		number++
		return visit(number, v)
	})
}

// findHead sets f.Head to the file's latest revision, and counts the records and the unsupported entries. Without the
// history, it also advances Contents.Revision to f.Head.
func (f *File) findHead(tx buckets) error {
	f.Head = f.Contents.Revision
	return eachVersion(tx, func(number int, v kv.KeyValue) error {
		f.records = number
		f.Head = max(f.Head, v.ModRevision)
		if !f.history {
			f.Contents.Revision = f.Head
		}

		if !f.inContents(v) {
			f.importCheck.AddKey(v.Key) // countKeys checks only the keys in Contents, and this one is in Events
		}
		f.countUnsupported(v)
		return nil
	})
}

// eachCurrent calls visit for each version in Contents. detached is true if the version's lease was removed because it
// is not in the file.
func (f *File) eachCurrent(tx buckets, visit func(v kv.KeyValue, detached bool) error) error {
	return eachVersion(tx, func(number int, v kv.KeyValue) error {
		// A deletion is omitted unless it happened at Contents.Revision itself, where a watch from that revision must
		// still see it.
		superseded := !f.newest.has(number)
		deletedEarlier := v.Version == 0 && v.ModRevision < f.Contents.Revision
		// An overlong key is omitted if the user has asked for that. Its deletion is always omitted: deleting the key
		// is how a user fixes the problem, so the deletion must not block the import.
		isSkipped := len(v.Key) > limit.KeyBytes && (v.Version == 0 || f.skipsLongKeys)
		if superseded || deletedEarlier || isSkipped {
			return nil
		}

		detached := !f.keepsLeases && v.Lease != 0 && !f.leases[v.Lease]
		if detached {
			v.Lease = 0
		}
		if lacksCreateRevision(v) {
			v.CreateRevision = v.ModRevision
		}
		return visit(v, detached)
	})
}

// countKeys sets f.Keys and f.Detached, and records the keys that exceed the length limit.
func (f *File) countKeys(tx buckets) error {
	return f.eachCurrent(tx, func(v kv.KeyValue, detached bool) error {
		if v.Version > 0 {
			f.Keys++
		}
		if size := len(v.Key); size > limit.KeyBytes {
			f.longKeys = append(f.longKeys, fmt.Sprintf("the key of %d bytes that begins with %.64q", size, v.Key))
		}
		f.importCheck.AddKey(v.Key)
		if detached {
			f.Detached++
		}
		return nil
	})
}

// Records returns the number of key versions and deletions in the file, including its history.
func (f *File) Records() int { return f.records }

// Observed returns a sequence that yields the same elements as versions, and calls observe for each version.
func Observed(versions iter.Seq2[kv.KeyValue, error], observe func(kv.KeyValue)) iter.Seq2[kv.KeyValue, error] {
	return func(yield func(kv.KeyValue, error) bool) {
		for v, err := range versions {
			if err == nil {
				observe(v)
			}
			if !yield(v, err) {
				return
			}
		}
	}
}

// Events yields the events after Contents.Revision, up to Head. The caller may keep them.
func (f *File) Events() iter.Seq2[kv.KeyValue, error] { return f.events }

func (f *File) eachEvent(tx buckets, visit func(kv.KeyValue) error) error {
	return eachVersion(tx, func(_ int, v kv.KeyValue) error {
		if v.ModRevision <= f.Contents.Revision {
			return nil
		}
		return visit(v)
	})
}

// sequence returns an iterator that runs each in a new read transaction. Open has already validated the same pages,
// except for the values.
func (f *File) sequence(
	ctx context.Context, each func(buckets, func(kv.KeyValue) error) error,
) iter.Seq2[kv.KeyValue, error] {
	return sequence(func(visit func(kv.KeyValue) error) error {
		return f.db.View(func(tx *bbolt.Tx) error { return each(bucketsOf(ctx, tx), visit) })
	})
}

// sequence converts the callback-style function each into an iterator. It copies each key and value, so that the
// caller may keep them.
func sequence(each func(visit func(kv.KeyValue) error) error) iter.Seq2[kv.KeyValue, error] {
	return func(yield func(kv.KeyValue, error) bool) {
		stopped := errors.New("stopped")
		visit := func(v kv.KeyValue) error {
			err := catchDamage(func() error {
				v = v.Retain()
				return nil
			})
			if err != nil {
				return err
			}

			if !yield(v, nil) {
				return stopped
			}
			return nil
		}

		err := each(visit)
		if err != nil && !errors.Is(err, stopped) {
			yield(kv.KeyValue{}, err)
		}
	}
}
