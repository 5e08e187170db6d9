package extsort

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/go-logr/logr"

	"raftsman.dev/node/disk/vfs"
)

const (
	// scratchName is the name that a scratch file has for a moment, between its creation and being unlinked.
	scratchName = "raftsman-sort.tmp"
	// syncBytes is the number of bytes written between two syncs of a scratch file. The file does not have to be
	// durable, but a large backlog of dirty pages would delay the write-ahead log's syncs.
	syncBytes = 4 << 20
)

// Scratch provides temporary disk space for sorts, using a volume's free space. The space can be reclaimed at any time
// with Evict. Scratch is safe for concurrent use.
type Scratch struct {
	FS  vfs.FS
	Dir string
	// Reserve returns how many bytes must stay free on a volume of the given size. The default is 1/8 of the volume,
	// but at most 1 GiB.
	Reserve func(volumeBytes int64) int64
	Logger  logr.Logger

	naming sync.Mutex // held while scratchName exists
	files  sync.Map   // the set of open *scratchFile, as keys
}

// Bytes returns the disk space that sorts are currently using.
func (s *Scratch) Bytes() (bytes int64) {
	for f := range s.files.Range {
		bytes += f.(*scratchFile).size.Load()
	}
	return bytes
}

// Evict frees the disk space of all sorts, even a sort that is blocked on a slow client. The sorts then continue with
// whatever space is free when they next need it.
func (s *Scratch) Evict() {
	for f := range s.files.Range {
		f.(*scratchFile).close()
	}
}

// create returns an unlinked file, so that its space is freed after a crash.
func (s *Scratch) create() (*scratchFile, error) {
	s.naming.Lock()
	defer s.naming.Unlock()

	path := filepath.Join(s.Dir, scratchName)
	_ = s.FS.Remove(path) // a crash may have left it behind, which would make Create fail
	file, err := s.FS.Create(path)
	if err != nil {
		return nil, err
	}
	if err := s.FS.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, errors.Join(err, file.Close())
	}

	f := &scratchFile{File: file, scratch: s}
	s.files.Store(f, nil)
	return f, nil
}

// checkRoom returns an error if writing the given number of bytes would cut into the reserve.
func (s *Scratch) checkRoom(bytes int64) error {
	free, size, err := s.FS.Free(s.Dir)
	if err != nil {
		return err
	}

	reserve := min(size/8, 1<<30)
	if s.Reserve != nil {
		reserve = s.Reserve(size)
	}
	if free-bytes < reserve {
		return fmt.Errorf("the volume of %s has no free space beyond its reserve of %d MiB", s.Dir, reserve>>20)
	}
	return nil
}

// scratchFile is one sort's temporary file. Any goroutine may close it.
type scratchFile struct {
	vfs.File
	scratch *Scratch
	size    atomic.Int64
	synced  int64 // the size at the last sync
}

func (f *scratchFile) append(data []byte) error {
	if err := f.scratch.checkRoom(int64(len(data))); err != nil {
		return err
	}
	if _, err := f.WriteAt(data, f.size.Load()); err != nil {
		return err
	}

	size := f.size.Add(int64(len(data)))
	if size-f.synced < syncBytes {
		return nil
	}
	f.synced = size
	return f.Sync()
}

func (f *scratchFile) close() {
	if _, open := f.scratch.files.LoadAndDelete(f); open {
		_ = f.Close() // its content is no longer needed
	}
}
