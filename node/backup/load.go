package backup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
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
	err := r.read(ctx, m.dataPath(), func(stored io.Reader) error {
		return r.download(stored, m.Data, m.Bytes, m.SHA256, path)
	})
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

// download decodes an object of a name and a size into a file. It compares the object's SHA-256 with sum, unless that
// is "".
func (r Repository) download(stored io.Reader, name string, size int64, sum, path string) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	defer file.Close()

	meter := r.Progress.Bytes("downloading", size)
	defer meter.Done()
	hash := sha256.New()
	in := io.TeeReader(io.LimitReader(stored, size+1), io.MultiWriter(hash, meter))

	decodeErr := r.Keys.decode(encodingOf(name), in, func(content io.Reader) error {
		_, err := io.Copy(file, content)
		return err
	})
	switch {
	case errors.Is(decodeErr, errKey):
		return decodeErr
	case errors.Is(decodeErr, syscall.ENOSPC):
		return fmt.Errorf("%w; the download needs more temporary space", decodeErr)
	}

	// Only the checksum of the whole object distinguishes damage from a failed transfer.
	if _, err := io.Copy(io.Discard, in); err != nil {
		return fmt.Errorf("the download has failed: %w; try again", err)
	}
	if got := hex.EncodeToString(hash.Sum(nil)); sum != "" && got != sum {
		return fmt.Errorf("%w: its SHA-256 is %.16s, but the manifest names %.16s", errDamaged, got, sum)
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

// loadFile loads the keys of a snapshot file, and reports the progress. It stops when ctx ends.
func (r Repository) loadFile(ctx context.Context, into Loader, file *etcdfile.File) error {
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
