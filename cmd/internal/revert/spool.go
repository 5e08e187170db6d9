package revert

import (
	"bufio"
	"crypto/rand"
	"encoding/gob"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
)

// windowsDeleteOnClose is FILE_FLAG_DELETE_ON_CLOSE, which os.OpenFile passes on to Windows.
const windowsDeleteOnClose = 0x04000000

// spool keeps the writes of a plan in a temporary file: add them, rewind, and read them with next. The zero value is
// empty and has no file, so a plan without writes needs no temporary directory.
type spool struct {
	file    *os.File
	buffer  *bufio.Writer
	encoder *gob.Encoder
	decoder *gob.Decoder
}

// createPrivateFile returns a file that disappears with the process, even if that is killed. Values may be secrets.
func createPrivateFile() (*os.File, error) {
	const flags = os.O_RDWR | os.O_CREATE | os.O_EXCL
	path := filepath.Join(os.TempDir(), "raftsman-revert-"+rand.Text())

	// Windows cannot unlink this file while it is open. It ignores the mode, but each user has a temporary directory.
	if runtime.GOOS == "windows" {
		return os.OpenFile(path, flags|windowsDeleteOnClose, 0o600)
	}

	file, err := os.OpenFile(path, flags, 0o600)
	if err != nil {
		return nil, err
	}
	if err := os.Remove(path); err != nil {
		_ = file.Close()
		return nil, err
	}
	return file, nil
}

func (s *spool) add(w write) error {
	if s.file == nil {
		file, err := createPrivateFile()
		if err != nil {
			return withSpoolRemedy(err)
		}

		s.file = file
		s.buffer = bufio.NewWriter(file)
		s.encoder = gob.NewEncoder(s.buffer)
	}
	return withSpoolRemedy(s.encoder.Encode(w))
}

// rewind ends the adding. If it succeeds, all writes have found room in the file.
func (s *spool) rewind() error {
	if s.file == nil {
		return nil
	}

	if err := s.buffer.Flush(); err != nil {
		return withSpoolRemedy(err)
	}
	// A network file system may report only here that it is full.
	if err := s.file.Sync(); err != nil {
		return withSpoolRemedy(err)
	}

	s.decoder = gob.NewDecoder(s.file)
	_, err := s.file.Seek(0, io.SeekStart)
	return withSpoolRemedy(err)
}

// next must be called at most once for each write that was added.
func (s *spool) next() (write, error) {
	var w write
	err := s.decoder.Decode(&w)
	return w, withSpoolRemedy(err)
}

func (s *spool) close() {
	if s.file != nil {
		_ = s.file.Close() // the content is no longer needed
	}
}

// withSpoolRemedy adds to an error of the file what the user can do about it. It returns nil for nil.
func withSpoolRemedy(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("keep the old values in a temporary file: %w: "+
		"set TMPDIR (on Windows TMP) to a writable directory with room for them", err)
}
