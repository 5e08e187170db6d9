package lsm

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// When a large value is corrupt, salvage loses only that value. The corrupt block is detected before Pebble starts its
// slow search for a flipped bit. The long keys make the table's index a large block too.
func TestDamagedLargeValue(t *testing.T) {
	t.Chdir(t.TempDir())
	const names = "abcde"

	d := openOn(t, vfs.Default)
	for _, name := range names {
		key := "v" + strings.Repeat("k", 4000) + string(name)
		if err := d.Set([]byte(key), bytes.Repeat([]byte{byte(name)}, 50_000), pebble.NoSync); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(d.Flush(), d.Close()); err != nil {
		t.Fatal(err)
	}
	damageValue(t, "cccccccc")

	options := Options{FS: vfs.Default, MemTableBytes: 1 << 20, Logger: pebble.DefaultLogger}
	reader, err := OpenForSalvage("store", options)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()

	// Rows calls row for each readable row that starts with 'v', and its last argument wherever rows may be missing.
	var got []string
	row := func(_, value []byte) error {
		got = append(got, string(value[:1]))
		return nil
	}
	err = reader.Rows('v', row, func([]byte) { got = append(got, "gap") })
	if want := []string{"a", "b", "gap", "d", "e"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("the rows are %v with the error %v, want %v", got, err, want)
	}

	// errDamagedBlock shows that salvage has detected the damage itself, before Pebble did.
	if _, damage, _ := reader.read([]byte("v"), []byte("w"), row); !errors.Is(damage, errDamagedBlock) {
		t.Errorf("the damage is %v, want %v", damage, errDamagedBlock)
	}
}

// damageValue overwrites the first occurrence of text with zeros in each table under the directory "store".
func damageValue(t *testing.T, text string) {
	tables, _ := filepath.Glob("store/*/*.sst")
	for _, table := range tables {
		content, err := os.ReadFile(table)
		if err != nil {
			t.Fatal(err)
		}

		content = bytes.Replace(content, []byte(text), make([]byte, len(text)), 1)
		if err := os.WriteFile(table, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}
