package restore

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
	"syscall"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/backup/progress"
)

// Import describes the import of a snapshot file of etcd or Raftsman into the first member of a new cluster.
type Import struct {
	// Path names the file, which may be packed (see etcdfile.Unpack). Unless etcdfile.Scan can read it, it is
	// then unpacked below the temporary directory.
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
// raised, the data directory is not changed. Other errors come from newcluster.Import.
func ImportFile(ctx context.Context, req Import) (Result, error) {
	if format.IsEncrypted(req.Path) {
		return Result{}, fmt.Errorf("%s is encrypted: use `raftsman restore` with --identity, or `age --decrypt`",
			req.Path)
	}

	dir, err := os.MkdirTemp("", "raftsman-unpack-")
	if err != nil {
		return Result{}, fmt.Errorf("%w; set TMPDIR to a directory for temporary files", err)
	}
	defer os.RemoveAll(dir)

	r := restorer{catalog.Repository{Progress: req.Progress}}
	file, err := r.openPacked(ctx, req.Path, dir, req.SkipHashCheck)
	if err != nil {
		return Result{}, err
	}
	defer file.Close()
	if _, err := req.Bump.Raise(int64(file.Contents.Revision), r.Now()); err != nil {
		return Result{}, err
	}

	if req.SkipLongKeys {
		file.SkipLongKeys()
	}

	var done Result
	identity, err := newcluster.Import(req.Target, func(in *newcluster.Importer) (err error) {
		done, err = r.importFile(ctx, in, file, req.Bump)
		return err
	})
	done.Identity = identity
	done.Source = req.Path
	return done, err
}

// restoreFile restores a snapshot file in the repository.
func (r restorer) restoreFile(ctx context.Context, into Loader, req Request) (Result, error) {
	switch {
	case req.Point != catalog.Point{}:
		return Result{}, errors.New("a snapshot file has only one state: do not specify a cluster ID, branch, " +
			"backup, time or revision with it")
	case r.Keys.Verifies():
		return Result{}, errors.New("a snapshot file has no signature: restore a backup instead, " +
			"or omit the public key")
	}

	// Every attempt on a data directory uses the same name, so it deletes what a killed one has left.
	dir := filepath.Join(req.Scratch, fmt.Sprintf("raftsman-download-%v", req.member))
	if err := os.RemoveAll(dir); err != nil {
		return Result{}, err
	}
	defer os.RemoveAll(dir)

	file, err := r.openObject(ctx, req.File, dir, req.SkipHashCheck)
	if err != nil {
		return Result{}, err
	}
	defer file.Close()

	if req.SkipLongKeys {
		file.SkipLongKeys()
	}
	done, err := r.importFile(ctx, into, file, req.bump())
	done.Source = r.URL(req.File)
	done.noteSalvage(r.manifestOfFile(ctx, req.File))
	done.Warnings = append(done.Warnings, "a snapshot file has no signature that could be verified")
	return done, err
}

// manifestOfFile returns the manifest of the backup whose snapshot is a file in the repository. It returns the zero
// value if there is none. It ignores errors, because restoring the file is the remedy for an unusable manifest.
func (r restorer) manifestOfFile(ctx context.Context, object string) format.Manifest {
	cluster, _, _ := strings.Cut(object, "/")
	if !format.IsClusterID(cluster) {
		return format.Manifest{}
	}

	m, err := r.ReadManifest(ctx, cluster, format.BackupOfData(path.Base(object)))
	if err != nil || m.DataPath() != object {
		return format.Manifest{}
	}
	return m
}

// openObject checks a snapshot file in the repository. It reads a file of Raftsman as a stream, and downloads any other
// into the new directory dir.
func (r restorer) openObject(ctx context.Context, object, dir string, skipHashCheck bool) (*etcdfile.File, error) {
	want, err := r.findFile(ctx, object)
	if err != nil {
		return nil, err
	}

	r.Progress.Printf("restoring %s", r.URL(object))
	if file, err := r.scanObject(ctx, object, want); !errors.Is(err, etcdfile.ErrInvalid) {
		return file, err
	}

	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	downloaded := filepath.Join(dir, "download")
	err = r.Read(ctx, object, func(stored io.Reader) error {
		return r.download(ctx, stored, want, func(content io.Reader) error { return writeFile(downloaded, content) })
	})
	if err != nil {
		return nil, err
	}

	file, err := r.openPacked(ctx, downloaded, dir, skipHashCheck)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", r.URL(object), err)
	}
	return file, nil
}

// findFile returns what the listing shows of an object.
func (r restorer) findFile(ctx context.Context, object string) (expectation, error) {
	dir, name := path.Split(object)
	objects, err := r.Store.List(ctx, strings.TrimSuffix(dir, "/"))
	if err != nil {
		return expectation{}, err
	}

	i := slices.IndexFunc(objects, func(o objectstore.Object) bool { return o.Name == name && !o.IsDir })
	if i < 0 {
		return expectation{}, fmt.Errorf("%s has no file %s: check its name", r.Store, object)
	}
	return expectation{name: name, bytes: objects[i].Bytes}, nil
}

func writeFile(path string, content io.Reader) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}

	_, err = io.Copy(file, content)
	if errors.Is(err, syscall.ENOSPC) {
		err = fmt.Errorf("%w; set --download-dir to a directory with room for the file", err)
	}
	return errors.Join(err, file.Close())
}
