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
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/store/kv"
)

// Verify restores a backup into a temporary directory below scratch, and compares the checksum of all keys in the
// restored store with the one that the member has computed from its own. It needs free space of about twice the
// snapshot's size.
//
// It returns an error if the checksums differ, and for every reason for which Restore could not load the backup.
func (r Repository) Verify(ctx context.Context, m Manifest, scratch string) error {
	dir, err := os.MkdirTemp(scratch, "raftsman-verify-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	r.printf("verifying backup %s", m.Name)
	target := newcluster.Target{DataDir: dir, Name: "verify", PeerAddress: "localhost:0"}
	_, err = newcluster.Import(target, func(in *newcluster.Importer) error {
		contents, err := r.load(ctx, in, m.dataPath(), m, in.Scratch)
		if err != nil {
			return err
		}
		if err := in.Finish(kv.Completion{Auth: contents.Auth, Leases: contents.Leases}); err != nil {
			return err
		}
		return checkKeysSum(ctx, in.Store, m.KeysSum)
	})
	if err != nil {
		return fmt.Errorf("verify backup %s: %w", m.Name, err)
	}
	return nil
}

// checkKeysSum returns an error unless the keys of a restored store have the checksum of the original ones.
func checkKeysSum(ctx context.Context, store *kv.Store, want string) error {
	view := store.View()
	defer view.Close()

	restored, err := etcdfile.NewExport(view, 0, func(int) error { return ctx.Err() })
	if err != nil {
		return err
	}
	if sum := restored.KeysSum().String(); sum != want {
		return fmt.Errorf("the restored keys have the checksum %s, but the member had %s: do not use this backup",
			sum, want)
	}
	return nil
}

// load downloads a snapshot to a temporary file below scratch, and loads its keys. m is zero for a file without a
// manifest. The versions of the result cannot be read again.
func (r Repository) load(
	ctx context.Context, in *newcluster.Importer, object string, m Manifest, scratch string,
) (kv.Contents, error) {
	dir, err := os.MkdirTemp(scratch, "raftsman-download-")
	if err != nil {
		return kv.Contents{}, err
	}
	defer os.RemoveAll(dir)

	path := filepath.Join(dir, "snapshot.db")
	if err := r.download(ctx, object, m, path); err != nil {
		return kv.Contents{}, fmt.Errorf("%s/%s: %w", r.Store, object, err)
	}

	file, err := r.openFile(path)
	if err != nil {
		return kv.Contents{}, fmt.Errorf("%s/%s: %w", r.Store, object, err)
	}
	defer file.Close()
	if m.Revision != 0 && int64(file.Head) != m.Revision {
		return kv.Contents{}, fmt.Errorf("the snapshot has revision %d, but its manifest names %d: use another backup",
			file.Head, m.Revision)
	}

	return file.Contents, r.loadFile(ctx, in, file)
}

// openFile checks a snapshot file, and reports its contents to Progress.
func (r Repository) openFile(path string) (*etcdfile.File, error) {
	r.printf("checking %s", path)
	file, err := etcdfile.Open(path)
	if err != nil {
		return nil, err
	}

	c := file.Contents
	r.printf("snapshot at revision %d: %d keys, %d leases, %d users, %d roles",
		c.Revision, file.Keys, len(c.Leases), len(c.Auth.Users()), len(c.Auth.Roles()))
	if file.Detached > 0 {
		r.printf("%d keys name a lease that is not in the snapshot: they are imported without a lease", file.Detached)
	}
	return file, nil
}

// loadFile loads the keys of a snapshot file, and reports the progress. It stops when ctx ends.
func (r Repository) loadFile(ctx context.Context, in *newcluster.Importer, file *etcdfile.File) error {
	progress := r.meter("imported", file.Bytes)
	c := file.Contents
	c.Versions = func(yield func(kv.KeyValue, error) bool) {
		for v, err := range file.Contents.Versions {
			progress.add(len(v.Key) + len(v.Value))
			if !yield(v, errors.Join(err, ctx.Err())) {
				return
			}
		}
	}
	return in.Load(c)
}

// download decodes an object into a file, and compares its checksum with the manifest's, if that has one.
func (r Repository) download(ctx context.Context, object string, m Manifest, path string) error {
	stored, err := r.Store.Get(ctx, object)
	if errors.Is(err, objectstore.ErrNotFound) {
		return errors.New("the object is missing: use another backup")
	}
	if err != nil {
		return err
	}
	defer stored.Close()

	file, err := os.Create(path)
	if err != nil {
		return err
	}
	defer file.Close()

	hash := sha256.New()
	in := io.TeeReader(stored, hash)
	decodeErr := r.Keys.decode(object, in, func(content io.Reader) error {
		progress := r.meter("downloaded", m.SnapshotBytes)
		_, err := io.Copy(io.MultiWriter(file, progress), content)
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
	sum := hex.EncodeToString(hash.Sum(nil))
	if m.SHA256 != "" && sum != m.SHA256 {
		return fmt.Errorf("the object is damaged: its SHA-256 is %s, but the manifest names %s; use another backup",
			sum, m.SHA256)
	}
	return errors.Join(decodeErr, file.Close())
}
