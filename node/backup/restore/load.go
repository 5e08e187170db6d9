package restore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/pipeline"
	"raftsman.dev/node/progress"
	"raftsman.dev/node/store/kv"
)

// KeyLoader is a store that takes the keys of a backup.
type KeyLoader interface {
	// Load discards anything that an earlier call loaded.
	Load(kv.Contents) error
}

// Loader is the store that a restore fills. newcluster.Importer implements it. See kv.Loader for the methods.
type Loader interface {
	KeyLoader
	Replay(event kv.KeyValue) error
	Compact(at kv.Revision) error
	AttachedLeases() ([]int64, error)
	Finish(kv.Completion) error
}

// LoadBackup loads the keys of a backup, and returns its other contents. The keys are valid only if it returns no
// error. Errors come from Repository.Read or from the store, or wrap format.ErrKey.
func LoadBackup(ctx context.Context, from catalog.Repository, into KeyLoader, m format.Manifest) (kv.Contents, error) {
	file, err := restorer{from}.loadBackup(ctx, into, m)
	if err != nil {
		return kv.Contents{}, err
	}
	return file.Contents, nil
}

// loadBackup loads the backup's snapshot into the store while it downloads. The returned File is already closed, and
// provides only metadata.
//
// The store receives the data before the checksum has been verified. This is safe, because no member can start on the
// store before Loader.Finish. After an error, the caller must not call Finish, but may load another backup.
//
// Errors come from Repository.Read or from the store, or wrap format.ErrKey.
func (r restorer) loadBackup(ctx context.Context, into KeyLoader, m format.Manifest) (file *etcdfile.File, err error) {
	load := func(scanned *etcdfile.File) error {
		file = scanned
		if int64(file.Head) != m.Revision {
			return fmt.Errorf("%w: it has revision %d, but its manifest specifies %d",
				format.ErrDamaged, file.Head, m.Revision)
		}
		return r.loadFile(ctx, into, file)
	}

	want := expectedObject{name: m.Data, bytes: m.Bytes, sha256: m.SHA256, decodedBytes: m.SnapshotBytes}
	err = r.scan(r.objectStream(ctx, m.DataPath(), want), m.Bounds, load)
	switch {
	case errors.Is(err, etcdfile.ErrUnknownLayout): // download has found that the object matches its checksum
		return nil, r.WithURL(m.DataPath(), format.ErrUnknownFormat)
	case errors.Is(err, etcdfile.ErrInvalid):
		return nil, fmt.Errorf("%w: %w", format.ErrDamaged, err)
	}
	return file, err
}

// snapshotStream passes the content of a snapshot to use. Each call reads the snapshot from its start.
type snapshotStream func(use func(io.Reader) error) error

// objectStream returns a stream that downloads the object.
func (r restorer) objectStream(ctx context.Context, object string, want expectedObject) snapshotStream {
	return func(use func(io.Reader) error) error {
		return r.Read(ctx, object, func(stored io.Reader) error { return r.download(ctx, stored, want, use) })
	}
}

// scan opens a snapshot that Raftsman wrote, passes it to use, and closes it. It reads the stream once, or twice if the
// snapshot has its keys first (see etcdfile.File.NeedsRescan).
func (r restorer) scan(stream snapshotStream, bounds etcdfile.Bounds, use func(*etcdfile.File) error) error {
	var file *etcdfile.File
	err := stream(func(content io.Reader) (err error) {
		if file, err = etcdfile.Scan(content, bounds); err != nil {
			return err
		}
		defer file.Close()

		if file.NeedsRescan() {
			return nil
		}
		return use(file)
	})
	if err != nil || !file.NeedsRescan() {
		return err
	}

	r.Progress.Printf("reading the snapshot a second time, because it has the layout of an earlier release")
	return stream(func(content io.Reader) error {
		second, err := file.Rescan(content)
		if err != nil {
			return err
		}
		defer second.Close()
		return use(second)
	})
}

// expectedObject describes the snapshot object that a download must return. bytes is its size as stored.
type expectedObject struct {
	name  string
	bytes int64
	// sha256 is the object's checksum, and decodedBytes is its size after decryption and decompression. Both are zero
	// for a file without a manifest.
	sha256       string
	decodedBytes int64
}

// download decrypts and decompresses stored, and passes the result to use. The checksum is known only at the end, so
// use sees unverified data. Damaged data can make the decoding or use fail in any way, so the checksum decides which
// error to return:
//
//	checksum    decoding and use    result
//	matches     succeed             nil
//	matches     fail                their error, such as a wrong key
//	differs     any                 format.ErrDamaged
//
// If the download is interrupted, the error asks the user to try again. A file without a manifest has no checksum to
// compare with, so the result of the decoding and of use is returned as it is.
func (r restorer) download(
	ctx context.Context, stored io.Reader, want expectedObject, use func(io.Reader) error,
) error {
	hash := sha256.New()
	// Read one byte more than expected, so that an object that is too long fails the checksum.
	remaining := &io.LimitedReader{R: stored, N: want.bytes + 1}
	in := io.TeeReader(remaining, io.MultiWriter(hash, catalog.Interrupter(ctx)))

	decodeErr := r.Keys.Decode(want.name, in, func(content io.Reader) error {
		// One goroutine downloads, hashes, decrypts and decompresses, while this goroutine consumes the result.
		decoded := pipeline.ReadAhead(io.LimitReader(content, cmp.Or(want.decodedBytes, math.MaxInt64)))
		defer decoded.Close()
		return use(decoded)
	})
	if want.sha256 == "" {
		return decodeErr
	}
	// If the object is encrypted and the user gave no private key, the cause is clear without a checksum.
	if errors.Is(decodeErr, format.ErrKey) && r.Keys.IdentityFile == "" {
		return decodeErr
	}

	// Read the rest of the object to complete the checksum, even after an error. That can take long, so show progress.
	// remaining.N includes the one extra byte from above.
	var meter *progress.Meter
	if decodeErr != nil && remaining.N > 1 {
		meter = r.Progress.Bytes("checking the rest of the object", remaining.N-1)
		defer meter.Done()
	}
	// The copy only serves to complete the hash. The meter discards the bytes, and works even if it is nil.
	if _, err := io.Copy(meter, in); err != nil {
		return fmt.Errorf("the download has failed: %w; try again", err)
	}
	if got := hex.EncodeToString(hash.Sum(nil)); got != want.sha256 {
		return fmt.Errorf("%w: its SHA-256 is %.16s, but the manifest specifies %.16s",
			format.ErrDamaged, got, want.sha256)
	}
	return decodeErr
}

// describeFile prints a summary of the snapshot's contents.
func (r restorer) describeFile(file *etcdfile.File) {
	c := file.Contents
	r.Progress.Printf("snapshot at revision %d: %d keys, %d leases, %d users, %d roles",
		c.Revision, file.Keys, len(c.Leases), len(c.Auth.Users()), len(c.Auth.Roles()))
	if file.Detached > 0 {
		r.Progress.Printf("%d keys refer to a lease that is not in the snapshot: they are imported without a lease",
			file.Detached)
	}
}

// loadFile loads the keys of the snapshot file, and stops if ctx is done. It loads nothing if the file is already known
// to exceed one of the store's fixed limits.
func (r restorer) loadFile(ctx context.Context, into KeyLoader, file *etcdfile.File) error {
	if err := file.CheckLimits(); err != nil {
		return err
	}

	// The number of keys in a stream is unknown until the end, so a stream reports its progress in bytes.
	if file.Streamed {
		return r.loadStream(ctx, into, file)
	}

	r.describeFile(file)
	meter := r.Progress.Count("importing", "keys", int64(file.Keys))
	defer meter.Done()

	return loadContents(ctx, into, file.Contents, func(v kv.KeyValue) {
		// Deletions have version 0, and are not counted as keys.
		if v.Version > 0 {
			meter.Add(1)
		}
	})
}

// loadStream is like loadFile, for a file that is verified while it is loaded.
func (r restorer) loadStream(ctx context.Context, into KeyLoader, file *etcdfile.File) error {
	meter := r.Progress.Bytes("importing", file.Bytes)
	defer meter.Done()

	var counted int64
	err := loadContents(ctx, into, file.Contents, func(kv.KeyValue) {
		meter.Add(file.ReadBytes - counted)
		counted = file.ReadBytes
	})
	if errors.Is(err, kv.ErrMalformed) { // the store detected the damage before the checksum did
		return fmt.Errorf("%w: %w", err, etcdfile.ErrInvalid)
	}
	if err != nil {
		return err
	}

	meter.Add(file.Bytes - counted) // the pages after the last key
	meter.Done()
	r.describeFile(file)
	return nil
}

// loadContents loads c into the store, and calls observe for each key version. It stops if ctx is done.
func loadContents(ctx context.Context, into KeyLoader, c kv.Contents, observe func(kv.KeyValue)) error {
	versions := c.Versions
	c.Versions = func(yield func(kv.KeyValue, error) bool) {
		for v, err := range versions {
			observe(v)
			if !yield(v, cmp.Or(err, ctx.Err())) {
				return
			}
		}
	}
	c.Interrupted = ctx.Err
	return into.Load(c)
}
