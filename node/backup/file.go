package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/backup/progress"
)

// Import describes the import of a snapshot file of etcd or Raftsman into the first member of a new cluster.
type Import struct {
	// Path is that of the file, which may be packed (see etcdfile.Unpack). It is then unpacked below the temporary
	// directory.
	Path   string
	Target newcluster.Target
	Bump   newcluster.Bump
	// SkipHashCheck accepts a file without a checksum.
	SkipHashCheck bool
	// SkipLongKeys leaves out the keys that are too long for a store.
	SkipLongKeys bool
	Progress     *progress.Reporter
}

// ImportFile creates the only member of a new cluster from a snapshot file.
//
// If the file is damaged (etcdfile.ErrInvalid), lacks a checksum (etcdfile.ErrNoChecksum), or its revision cannot be
// raised, the data directory is not changed. Other errors are those of newcluster.Import.
func ImportFile(ctx context.Context, req Import) (Restored, error) {
	if encodingOf(req.Path).encrypted {
		return Restored{}, fmt.Errorf("%s is encrypted: use `raftsman restore` with --identity, or `age --decrypt`",
			req.Path)
	}

	dir, err := os.MkdirTemp("", "raftsman-unpack-")
	if err != nil {
		return Restored{}, fmt.Errorf("%w; set TMPDIR to a directory for temporary files", err)
	}
	defer os.RemoveAll(dir)

	r := Repository{Progress: req.Progress}
	file, err := r.openPacked(ctx, req.Path, dir, req.SkipHashCheck)
	if err != nil {
		return Restored{}, err
	}
	defer file.Close()
	if _, err := req.Bump.Raise(int64(file.Contents.Revision), r.now()); err != nil {
		return Restored{}, err
	}

	if req.SkipLongKeys {
		file.SkipLongKeys()
	}

	var done Restored
	identity, err := newcluster.Import(req.Target, func(in *newcluster.Importer) (err error) {
		done, err = r.importFile(ctx, in, file, req.Bump)
		return err
	})
	done.Identity = identity
	done.Source = req.Path
	return done, err
}

// restoreFile restores a snapshot file in the repository. dir is for temporary files.
func (r Repository) restoreFile(ctx context.Context, into Loader, req Restore, dir string) (Restored, error) {
	switch {
	case req.Point != Point{}:
		return Restored{}, errors.New("a snapshot file has only one state: " +
			"set no cluster ID, branch, backup, time or revision with it")
	case r.Keys.Verifies():
		return Restored{}, errors.New("a snapshot file has no signature: " +
			"restore a backup instead, or give no public key")
	}

	downloaded := filepath.Join(dir, "download")
	if err := r.downloadFile(ctx, req.File, downloaded); err != nil {
		return Restored{}, err
	}
	file, err := r.openPacked(ctx, downloaded, dir, req.SkipHashCheck)
	if err != nil {
		return Restored{}, fmt.Errorf("%s: %w", r.url(req.File), err)
	}
	defer file.Close()

	if req.SkipLongKeys {
		file.SkipLongKeys()
	}
	done, err := r.importFile(ctx, into, file, req.bump())
	done.Source = r.url(req.File)
	done.Warnings = append(done.Warnings, "a snapshot file has no signature that could be verified")
	return done, err
}

// downloadFile decrypts and decompresses an object into a file, as far as its name says so.
func (r Repository) downloadFile(ctx context.Context, object, to string) error {
	dir, name := path.Split(object)
	objects, err := r.Store.List(ctx, strings.TrimSuffix(dir, "/"))
	if err != nil {
		return err
	}
	i := slices.IndexFunc(objects, func(o objectstore.Object) bool { return o.Name == name && !o.IsDir })
	if i < 0 {
		return fmt.Errorf("%s has no file %s: check its name", r.Store, object)
	}

	r.Progress.Printf("restoring %s", r.url(object))
	want := expectation{name: name, bytes: objects[i].Bytes}
	return r.read(ctx, object, func(stored io.Reader) error { return r.download(stored, want, to) })
}
