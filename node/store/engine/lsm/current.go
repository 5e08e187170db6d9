package lsm

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/store/engine"
)

// The store's directory may hold several generations (Pebble databases), for example while a snapshot is being
// received. The file "current" holds the directory name of the generation in use, and a checksum.

const (
	currentFile = "current"
	tempFile    = currentFile + ".tmp"
	currentSize = len("gen-0123456789abcdef 01234567\n")
)

func generationName(number uint64) string { return fmt.Sprintf("gen-%016x", number) }

// encodeCurrent returns the contents of the file "current" for the given generation.
func encodeCurrent(number uint64) []byte {
	name := generationName(number)
	return fmt.Appendf(nil, "%s %08x\n", name, crc32.Checksum([]byte(name), crc32.MakeTable(crc32.Castagnoli)))
}

func decodeCurrent(b []byte) (uint64, error) {
	if len(b) == currentSize {
		number, err := strconv.ParseUint(string(b[4:20]), 16, 64)
		if err == nil && bytes.Equal(b, encodeCurrent(number)) {
			return number, nil
		}
	}
	return 0, fmt.Errorf("content %q is not the name of a generation with its checksum: %w", b, engine.ErrCorrupt)
}

// Current returns the number of the current generation. If the file "current" does not exist, it checks that the store
// is new. The error matches engine.ErrCorrupt if that file is damaged or lost, or refers to a missing generation.
func (e *Engine) Current() (number uint64, ok bool, err error) {
	path := e.path(currentFile)
	f, err := e.opts.FS.Open(path)
	if isNotExist(err) && e.opts.ReadOnly {
		return 0, false, nil // checkNew would delete the leftovers of an interrupted start
	}
	if isNotExist(err) {
		return 0, false, e.checkNew()
	}
	if err != nil {
		return 0, false, fmt.Errorf("store %s: %w", e.dir, err)
	}
	defer f.Close()

	b, err := io.ReadAll(io.LimitReader(f, 64))
	if err != nil {
		return 0, false, fmt.Errorf("store %s: %w", e.dir, err)
	}
	if number, err = decodeCurrent(b); err != nil {
		return 0, false, fmt.Errorf("store: %s is damaged: %w", path, err)
	}

	if _, err := e.opts.FS.Stat(e.path(generationName(number))); err != nil {
		if isNotExist(err) {
			err = errors.Join(err, engine.ErrCorrupt)
		}
		return 0, false, fmt.Errorf("store: open the generation that is named in %s: %w", path, err)
	}

	return number, true, nil
}

// checkNew checks that a store without the file "current" is really new. An interrupted first start may have left
// generation 1 without tables, which checkNew removes. Tables are written only after the file exists, so a generation
// with tables means that the file was lost.
func (e *Engine) checkNew() error {
	names, err := e.generations()
	if err != nil {
		return err
	}

	for _, name := range names {
		files, err := e.opts.FS.List(e.path(name))
		if err != nil {
			return fmt.Errorf("store %s: %w", e.dir, err)
		}

		hasTables := slices.ContainsFunc(files, func(f string) bool { return strings.HasSuffix(f, ".sst") })
		if name != generationName(1) || hasTables {
			return fmt.Errorf(
				"store %s contains %s, but the file %s, which names the current generation, is missing: %w",
				e.dir, name, currentFile, engine.ErrCorrupt)
		}

		if err := e.remove(name); err != nil {
			return err
		}
	}

	return nil
}

// generations returns the names of all generation directories, including incomplete ones.
func (e *Engine) generations() ([]string, error) {
	names, err := e.opts.FS.List(e.dir)
	if err != nil && !isNotExist(err) {
		return nil, fmt.Errorf("store %s: %w", e.dir, err)
	}
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, "gen-") }), nil
}

// SetCurrent atomically makes the given generation current. After an I/O error, either the old or the new generation
// may be current.
func (e *Engine) SetCurrent(number uint64) error {
	fs := e.opts.FS
	temp := e.path(tempFile)
	f, err := fs.Create(temp, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}

	_, err = f.Write(encodeCurrent(number))
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := fs.Rename(temp, e.path(currentFile)); err != nil {
		return err
	}

	return syncDir(fs, e.dir)
}

func syncDir(fs vfs.FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// Remove removes a generation's directory, if it exists.
func (e *Engine) Remove(number uint64) error { return e.remove(generationName(number)) }

// remove removes a file or directory, if it exists.
func (e *Engine) remove(name string) error {
	if err := e.opts.FS.RemoveAll(e.path(name)); err != nil {
		return fmt.Errorf("store %s: remove %s: %w", e.dir, name, err)
	}
	return nil
}

// RemoveOthers removes all generations except current. They have been replaced, or were left by interrupted imports.
func (e *Engine) RemoveOthers(current uint64) error {
	// The previous process may have died in SetCurrent, after the rename but before a successful sync. Without this
	// sync, a power loss could bring back the old file "current", which refers to a generation that is removed here.
	if err := syncDir(e.opts.FS, e.dir); err != nil {
		return fmt.Errorf("store %s: %w", e.dir, err)
	}

	names, err := e.generations()
	if err != nil {
		return err
	}

	for _, name := range names {
		if name == generationName(current) {
			continue
		}
		if err := e.remove(name); err != nil {
			return err
		}
	}

	return e.remove(tempFile)
}
