package nodetest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/engine/valuefile"
)

// FlipBit flips a bit of a file in place. A negative offset counts from the end. A second call repairs the file.
func FlipBit(t testing.TB, path string, offset int) {
	t.Helper()
	content, err := os.ReadFile(path)
	NoError(t, err)
	if offset < 0 {
		offset += len(content)
	}

	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	NoError(t, err)
	_, err = f.WriteAt([]byte{content[offset] ^ 1}, int64(offset))
	NoError(t, errors.Join(err, f.Close()))
}

// File patterns for FlipText, relative to a data directory.
const (
	LogFiles   = "member/log/*.log"
	StoreFiles = "member/store/*/[0-9]*" // the tables and the value files
)

// FlipText flips a bit at every occurrence of text in the files under dir that match pattern. It fails the test if
// there is no occurrence.
func FlipText(t testing.TB, dir, pattern, text string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, pattern))
	NoError(t, err)

	found := false
	for _, file := range files {
		content, err := os.ReadFile(file)
		NoError(t, err)
		for at := bytes.Index(content, []byte(text)); at >= 0; at = bytes.Index(content, []byte(text)) {
			content[at] ^= 1
			FlipBit(t, file, at)
			found = true
		}
	}

	if !found {
		t.Fatalf("no file %s of %s holds %q", pattern, dir, text)
	}
}

// Tables returns the paths of the sstables and value files in a stopped member's store, so that a test can damage one
// kind of data. They are grouped by the first byte of their smallest key, which identifies the kind of row (see package
// kv).
func Tables(t testing.TB, dataDir string) map[byte][]string {
	t.Helper()
	generations, err := filepath.Glob(filepath.Join(dataDir, "member", "store", "gen-*"))
	if len(generations) != 1 {
		t.Fatalf("store generations = %v, %v; want exactly one", generations, err)
	}

	db, err := pebble.Open(generations[0], &pebble.Options{ReadOnly: true, Logger: errorLogger{pebble.DefaultLogger}})
	NoError(t, err)
	defer db.Close()
	levels, err := db.SSTables()
	NoError(t, err)

	tables := map[byte][]string{}
	tables[engine.ValueKind], err = filepath.Glob(filepath.Join(generations[0], "*"+valuefile.Suffix))
	NoError(t, err)

	for _, table := range slices.Concat(levels...) {
		kind := table.Smallest.UserKey[0]
		name := fmt.Sprintf("%06d.sst", uint64(table.BackingSSTNum))
		tables[kind] = append(tables[kind], filepath.Join(generations[0], name))
	}
	return tables
}

// errorLogger is a Pebble logger that drops informational messages.
type errorLogger struct{ pebble.Logger }

func (errorLogger) Infof(string, ...any) {}
