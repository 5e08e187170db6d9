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
	"os"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/progress"
	"raftsman.dev/node/store/kv"
)

// Loader is the store that a restore fills. newcluster.Importer is one; see kv.Loader for its methods.
type Loader interface {
	Load(kv.Contents) error
	Replay(event kv.KeyValue) error
	Compact(at kv.Revision) error
	AttachedLeases() ([]int64, error)
	Finish(kv.Completion) error
}

// openBackup checks the snapshot of a backup. It needs no temporary file: the versions are downloaded again when they
// are read. Errors come from Read, or match ErrKey.
func (r restorer) openBackup(ctx context.Context, m format.Manifest) (*etcdfile.File, error) {
	want := expectation{name: m.Data, bytes: m.Bytes, sha256: m.SHA256, decodedBytes: m.SnapshotBytes}
	file, err := r.scanObject(ctx, m.DataPath(), want)
	if errors.Is(err, etcdfile.ErrInvalid) {
		return nil, fmt.Errorf("%w: %w", format.ErrDamaged, err)
	}
	if err != nil {
		return nil, err
	}

	if int64(file.Head) != m.Revision {
		return nil, fmt.Errorf("%s: %w: it has revision %d, but its manifest specifies %d",
			r.Location(m), format.ErrDamaged, file.Head, m.Revision)
	}
	return file, nil
}

// scanObject is etcdfile.Scan for an object.
func (r restorer) scanObject(ctx context.Context, object string, want expectation) (file *etcdfile.File, err error) {
	var get catalog.Getter
	again := func(use func(io.Reader) error) error {
		read := func(content io.Reader) error { return readAhead(content, use) }
		decode := func(stored io.Reader) error { return r.Keys.Decode(want.name, stored, read) }
		if err := catalog.UseObject(ctx, get, object, decode); err != nil {
			return fmt.Errorf("read %s again: %w", r.URL(object), err)
		}
		return nil
	}

	get, err = r.ReadVersion(ctx, object, func(stored io.Reader) error {
		return r.download(ctx, stored, want, func(content io.Reader) (err error) {
			file, err = etcdfile.Scan(content, again)
			return err
		})
	})
	return file, err
}

// expectation is what is known of a stored snapshot.
type expectation struct {
	name  string
	bytes int64
	// sha256 is the checksum of the object, and decodedBytes the size of its content. Both are zero for a file without
	// a manifest.
	sha256       string
	decodedBytes int64
}

// download decodes an object, and passes its content to use. The error matches ErrDamaged if it is not the expected
// one.
func (r restorer) download(ctx context.Context, stored io.Reader, want expectation, use func(io.Reader) error) error {
	meter := r.Progress.Bytes("downloading", want.bytes)
	defer meter.Done()
	hash := sha256.New()
	in := io.TeeReader(io.LimitReader(stored, want.bytes+1), io.MultiWriter(hash, watcher{ctx, meter}))

	decodeErr := r.Keys.Decode(want.name, in, func(content io.Reader) error {
		return readAhead(io.LimitReader(content, cmp.Or(want.decodedBytes, math.MaxInt64)), use)
	})
	if want.sha256 == "" {
		return decodeErr
	}
	if errors.Is(decodeErr, format.ErrKey) && r.Keys.IdentityFile == "" {
		return decodeErr
	}

	// Only the checksum of the whole object distinguishes damage from a failed transfer or a wrong key.
	if _, err := io.Copy(io.Discard, in); err != nil {
		return fmt.Errorf("the download has failed: %w; try again", err)
	}
	if got := hex.EncodeToString(hash.Sum(nil)); got != want.sha256 {
		return fmt.Errorf("%w: its SHA-256 is %.16s, but the manifest specifies %.16s",
			format.ErrDamaged, got, want.sha256)
	}
	return decodeErr
}

// watcher counts the bytes that are written to it, and fails once ctx has ended.
type watcher struct {
	ctx   context.Context
	meter *progress.Meter
}

func (w watcher) Write(p []byte) (int, error) {
	w.meter.Add(int64(len(p)))
	return len(p), w.ctx.Err()
}

// warnNoChecksum is the warning for a database that was copied from the directory of an etcd member.
const warnNoChecksum = "the file has no checksum, so damage may go unnoticed; " +
	"if it was copied from an etcd member, it may lack the last writes, which are only in that member's log"

// openPacked checks a snapshot file that may be packed. It reads a file of Raftsman as a stream, and unpacks any other
// into the directory scratch.
func (r restorer) openPacked(ctx context.Context, path, scratch string, skipHashCheck bool) (*etcdfile.File, error) {
	r.Progress.Printf("checking the snapshot")
	if file, err := scanFile(ctx, path); err == nil || ctx.Err() != nil { // any other error is found again below
		return file, err
	}

	plain, err := etcdfile.Unpack(ctx, path, scratch, r.Progress)
	if err != nil {
		return nil, err
	}

	open := etcdfile.Open
	if skipHashCheck {
		open = etcdfile.OpenWithoutChecksum
	}
	file, err := open(ctx, plain, scratch)
	if errors.Is(err, etcdfile.ErrNoChecksum) {
		return nil, fmt.Errorf("%w; such a file may lack the last writes: to use it anyway, set --skip-hash-check, "+
			"or restore.skipHashCheck", err)
	}
	return file, err
}

// scanFile is etcdfile.Scan for a file.
func scanFile(ctx context.Context, path string) (file *etcdfile.File, err error) {
	read := func(use func(io.Reader) error) error {
		in, err := os.Open(path)
		if err != nil {
			return err
		}
		defer in.Close()
		return use(io.TeeReader(in, watcher{ctx: ctx}))
	}

	err = read(func(in io.Reader) (err error) {
		file, err = etcdfile.Scan(in, read)
		return err
	})
	return file, err
}

// describeFile reports the contents of a snapshot file to Progress.
func (r restorer) describeFile(file *etcdfile.File) {
	c := file.Contents
	r.Progress.Printf("snapshot at revision %d: %d keys, %d leases, %d users, %d roles",
		c.Revision, file.Keys, len(c.Leases), len(c.Auth.Users()), len(c.Auth.Roles()))
	if file.Detached > 0 {
		r.Progress.Printf("%d keys refer to a lease that is not in the snapshot: they are imported without a lease",
			file.Detached)
	}
}

// loadFile loads the keys of a snapshot file, and reports the progress. It stops when ctx ends. It loads
// nothing if the file exceeds a fixed limit.
func (r restorer) loadFile(ctx context.Context, into Loader, file *etcdfile.File) error {
	r.describeFile(file)
	if err := file.CheckLimits(); err != nil {
		return err
	}

	meter := r.Progress.Count("importing", "keys", int64(file.Keys))
	defer meter.Done()

	c := file.Contents
	c.Versions = func(yield func(kv.KeyValue, error) bool) {
		for v, err := range file.Contents.Versions {
			if v.Version > 0 {
				meter.Add(1)
			}
			if !yield(v, errors.Join(err, ctx.Err())) {
				return
			}
		}
	}
	return into.Load(c)
}
