package backup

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
	"path/filepath"
	"syscall"

	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/store/kv"
)

// Loader is the store that a restore fills. newcluster.Importer is one; see kv.Loader for its methods.
type Loader interface {
	Load(kv.Contents) error
	Replay(event kv.KeyValue) error
	Commit() error
	AttachedLeases() ([]int64, error)
	Finish(kv.Completion) error
}

// downloadBackup writes the snapshot of a backup to a file in a directory, and opens it. Errors are those of read, or
// match errKey.
func (r Repository) downloadBackup(ctx context.Context, m Manifest, dir string) (*etcdfile.File, error) {
	path := filepath.Join(dir, "snapshot.db")
	want := expectation{name: m.Data, bytes: m.Bytes, sha256: m.SHA256, decodedBytes: m.SnapshotBytes}
	err := r.read(ctx, m.dataPath(), func(stored io.Reader) error { return r.download(stored, want, path) })
	if err != nil {
		return nil, err
	}

	file, err := r.openFile(path, false)
	if errors.Is(err, etcdfile.ErrInvalid) {
		return nil, fmt.Errorf("%s: %w: %w", r.Location(m), errDamaged, err)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", r.Location(m), err)
	}

	if int64(file.Head) != m.Revision {
		err := fmt.Errorf("%s: %w: it has revision %d, but its manifest names %d",
			r.Location(m), errDamaged, file.Head, m.Revision)
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// expectation is what is known of a stored snapshot.
type expectation struct {
	name  string
	bytes int64
	// sha256 is that of the object, and decodedBytes the size of its content. Both are zero for a file without a
	// manifest.
	sha256       string
	decodedBytes int64
}

// download decodes an object into a file. The error matches errDamaged if it is not the expected one.
func (r Repository) download(stored io.Reader, want expectation, path string) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	defer file.Close()

	meter := r.Progress.Bytes("downloading", want.bytes)
	defer meter.Done()
	hash := sha256.New()
	in := io.TeeReader(io.LimitReader(stored, want.bytes+1), io.MultiWriter(hash, meter))

	decodeErr := r.Keys.decode(encodingOf(want.name), in, func(content io.Reader) error {
		_, err := io.Copy(file, io.LimitReader(content, cmp.Or(want.decodedBytes, math.MaxInt64)))
		return err
	})
	if errors.Is(decodeErr, errKey) && r.Keys.IdentityFile == "" {
		return decodeErr
	}

	// Only the checksum of the whole object distinguishes damage from a failed transfer or a wrong key.
	if _, err := io.Copy(io.Discard, in); err != nil {
		return fmt.Errorf("the download has failed: %w; try again", err)
	}
	if got := hex.EncodeToString(hash.Sum(nil)); want.sha256 != "" && got != want.sha256 {
		return fmt.Errorf("%w: its SHA-256 is %.16s, but the manifest names %.16s", errDamaged, got, want.sha256)
	}

	if errors.Is(decodeErr, syscall.ENOSPC) {
		return fmt.Errorf("%w; the download needs more temporary space", decodeErr)
	}
	return errors.Join(decodeErr, file.Close())
}

// warnNoChecksum is the warning for a database that was copied from the directory of an etcd member.
const warnNoChecksum = "the file has no checksum, so damage may go unnoticed; " +
	"if it was copied from an etcd member, it may lack the last writes, which are only in that member's log"

// openPacked is openFile for a file that may be packed. It unpacks it into the directory scratch.
func (r Repository) openPacked(ctx context.Context, path, scratch string, skipHashCheck bool) (*etcdfile.File, error) {
	plain, err := etcdfile.Unpack(ctx, path, scratch, r.Progress)
	if err != nil {
		return nil, err
	}

	file, err := r.openFile(plain, skipHashCheck)
	if errors.Is(err, etcdfile.ErrNoChecksum) {
		return nil, fmt.Errorf("%w; such a file may lack the last writes: "+
			"to use it nevertheless, set --skip-hash-check, or restore.skipHashCheck", err)
	}
	return file, err
}

// openFile checks a snapshot file, and reports its contents to Progress.
func (r Repository) openFile(path string, skipHashCheck bool) (*etcdfile.File, error) {
	open := etcdfile.Open
	if skipHashCheck {
		open = etcdfile.OpenWithoutChecksum
	}

	r.Progress.Printf("checking the snapshot")
	file, err := open(path)
	if err != nil {
		return nil, err
	}

	c := file.Contents
	r.Progress.Printf("snapshot at revision %d: %d keys, %d leases, %d users, %d roles",
		c.Revision, file.Keys, len(c.Leases), len(c.Auth.Users()), len(c.Auth.Roles()))
	if file.Detached > 0 {
		r.Progress.Printf("%d keys name a lease that is not in the snapshot: they are imported without a lease",
			file.Detached)
	}
	return file, nil
}

// loadFile loads the keys of a snapshot file, and reports the progress. It stops when ctx ends. It loads
// nothing if the file exceeds a fixed limit.
func (r Repository) loadFile(ctx context.Context, into Loader, file *etcdfile.File) error {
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
