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

// spool buffers the planned writes in a temporary file. Call add for each write, then rewind, and then next to read the
// writes back. The zero value is an empty spool. The file is created by the first add, so a plan without writes needs
// no temporary directory.
type spool struct {
	file    *os.File
	buffer  *bufio.Writer
	encoder *gob.Encoder
	decoder *gob.Decoder
}

// createPrivateFile creates a temporary file that disappears when the process exits, even if it is killed. This matters
// because the values may be secrets.
func createPrivateFile() (*os.File, error) {
	const flags = os.O_RDWR | os.O_CREATE | os.O_EXCL
	path := filepath.Join(os.TempDir(), "raftsman-revert-"+rand.Text())

	// Windows cannot unlink an open file. It also ignores the file mode, but each user has a private temporary
	// directory.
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

// rewind finishes writing and prepares the spool for next. If it succeeds, all writes are stored in the file.
func (s *spool) rewind() error {
	if s.file == nil {
		return nil
	}

	if err := s.buffer.Flush(); err != nil {
		return withSpoolRemedy(err)
	}
	// A network file system may not report that it is full until the file is synced.
	if err := s.file.Sync(); err != nil {
		return withSpoolRemedy(err)
	}

	s.decoder = gob.NewDecoder(s.file)
	_, err := s.file.Seek(0, io.SeekStart)
	return withSpoolRemedy(err)
}

// next returns the next write. It must not be called more often than add was.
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

// withSpoolRemedy adds advice for the user to a file error. It returns nil if err is nil.
func withSpoolRemedy(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("keep the old values in a temporary file: %w: "+
		"set TMPDIR (on Windows TMP) to a writable directory with room for them", err)
}
