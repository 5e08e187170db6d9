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

// ErrCopy is returned if the data directory is a copy of another member's directory. That is detected either from the
// recorded Home or by a peer.
var ErrCopy = errors.New("data directory is a copy")

// Home describes where a member runs. If a data directory is started with a different Home than the recorded one, it
// was either moved or copied.
type Home struct {
	Address string // the host:port at which peers reach the member
	DirID   string // the data directory's file system identity (vfs.DirID), or "" if unknown
}

// Home returns where the member last ran. It returns the zero Home if the record is missing or damaged, because losing
// this record must not stop a member. It returns an error only if the file cannot be read.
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

// SetHome durably records where the member runs from now on.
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
	if len(lines) != 5 { // four lines, and the empty string after the last newline
		return Home{}
	}
	// Encoding the result again verifies the magic line and the checksum.
	if h := (Home{Address: lines[1], DirID: lines[2]}); encodeHome(h) == s {
		return h
	}
	return Home{}
}
