package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"raftsman.dev/node/disk/vfs"
)

const (
	homeFile     = "home"
	homeMagic    = "raftsman-home 1"
	maxHomeBytes = 1 << 10
)

// ErrCopy: the data directory is a copy of another member's directory. The directory itself shows it, or a peer reports
// it.
var ErrCopy = errors.New("data directory is a copy")

// Home is where a member runs. If a data directory is started at another home, it was moved or is a copy.
type Home struct {
	Address string // host:port under which peers reach the member
	DirID   string // identity of the data directory in its file system (vfs.DirID), "" if unknown
}

// Home returns where the member last ran. It returns the zero Home if the record is missing or damaged, so that the
// loss of this record does not stop a member.
func (d *Dir) Home() (Home, error) {
	b, err := vfs.ReadFile(d.fs, filepath.Join(d.path, homeFile), maxHomeBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return Home{}, nil
	}
	if err != nil {
		return Home{}, fmt.Errorf("read the home of data directory %s: %w", d.root, err)
	}
	return decodeHome(string(b)), nil
}

// SetHome records durably where the member runs from now on.
func (d *Dir) SetHome(h Home) error {
	if err := vfs.WriteFile(d.fs, d.path, homeFile, []byte(encodeHome(h))); err != nil {
		return fmt.Errorf("write the home of data directory %s: %w", d.root, err)
	}
	return nil
}

func encodeHome(h Home) string {
	s := fmt.Sprintf("%s\n%s\n%s\n", homeMagic, h.Address, h.DirID)
	return s + fmt.Sprintf("%08x\n", checksum([]byte(s)))
}

func decodeHome(s string) Home {
	lines := strings.Split(s, "\n")
	if len(lines) != 5 {
		return Home{}
	}
	if h := (Home{Address: lines[1], DirID: lines[2]}); encodeHome(h) == s {
		return h
	}
	return Home{}
}
