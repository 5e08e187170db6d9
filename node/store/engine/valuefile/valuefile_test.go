package valuefile

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/store/engine"
)

type row struct{ key, value []byte }

func rowAt(revision uint64, name, value string) row {
	return row{append(binary.BigEndian.AppendUint64([]byte{engine.ValueKind}, revision), name...), []byte(value)}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// encode returns a sealed file with the number 7, and its extent.
func encode(t testing.TB, rows ...row) ([]byte, Extent) {
	t.Helper()
	fs := vfs.NewMem()
	f := NewFile(fs, "", 7, Extent{})
	out, err := fs.Create(f.Path, vfs.WriteCategoryUnspecified)
	must(t, err)
	w, err := NewWriter(f, out)
	must(t, err)

	var pending Pending
	for _, r := range rows {
		if !pending.Add(r.key, r.value) {
			t.Fatalf("row %x was rejected", r.key)
		}
	}
	must(t, errors.Join(w.Append(&pending), w.Seal(), w.Close()))

	in, err := fs.Open(f.Path)
	must(t, err)
	content, err := io.ReadAll(in)
	must(t, errors.Join(err, in.Close()))
	return content, *f.Extent()
}

// get reads the value of key from a file with the given content.
func get(t testing.TB, content []byte, extent Extent, key []byte) ([]byte, error) {
	t.Helper()
	cache := Cache{FS: vfs.NewMem(), MaxFiles: 1}
	defer cache.Close()

	f := NewFile(cache.FS, "", 7, extent)
	out, err := cache.FS.Create(f.Path, vfs.WriteCategoryUnspecified)
	must(t, err)
	_, err = out.Write(slices.Clone(content))
	must(t, errors.Join(err, out.Close()))

	r, err := cache.Open(f)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return r.Get(key, new([]byte))
}

func salvage(t testing.TB, content []byte) (values []string) {
	t.Helper()
	must(t, Salvage(NewFile(vfs.NewMem(), "", 7, Extent{}), bytes.NewReader(content), func(_, value []byte) error {
		values = append(values, string(value))
		return nil
	}))
	return values
}

func TestGoldenValueFile(t *testing.T) {
	const want = "52465456414c0100" + // magic and version
		"2edb693f" + "0a00" + "05000000" + "6303e0e1" + "76000000000000012c6b" + "76616c7565" + // the record
		"2c01000000000000" + "5156d60c" + "25000000" + "652c99bb" // the index
	if content, _ := encode(t, rowAt(300, "k", "value")); hex.EncodeToString(content) != want {
		t.Errorf("the format has changed, and this needs a new version:\n got %x\nwant %s", content, want)
	}
}

// Whichever byte is damaged, a read returns the right value or reports corruption, and a salvage loses at most one row.
func TestEveryDamagedByte(t *testing.T) {
	rows := []row{rowAt(2, "a", "first"), rowAt(2, "b", "second"), rowAt(9, "a", "third")}
	content, extent := encode(t, rows...)

	for at := range content {
		damaged := slices.Clone(content)
		damaged[at] ^= 0x40

		failed := 0
		for _, r := range rows {
			value, err := get(t, damaged, extent, r.key)
			if errors.Is(err, engine.ErrCorrupt) {
				failed++
			} else if !bytes.Equal(value, r.value) {
				t.Errorf("byte %d is damaged: got %q, %v; want %q or ErrCorrupt", at, value, err, r.value)
			}
		}

		wantLost := 0
		if at >= len(fileHeader) && int64(at) < extent.Bytes {
			wantLost = 1
		}
		if lost := len(rows) - len(salvage(t, damaged)); failed != wantLost || lost != wantLost {
			t.Errorf("byte %d is damaged: %d reads fail and %d rows are lost, want %d", at, failed, lost, wantLost)
		}
	}
}

// After a crash, a file can have any part of its later records and of its index. Only its extent counts.
func TestEveryTornFile(t *testing.T) {
	durable, later := rowAt(2, "a", "durable"), rowAt(3, "a", "later")
	_, extent := encode(t, durable)
	content, _ := encode(t, durable, later)

	for size := range len(content) + 1 {
		value, err := get(t, content[:size], extent, durable.key)
		if int64(size) < extent.Bytes {
			if !errors.Is(err, engine.ErrCorrupt) {
				t.Errorf("%d of %d bytes: got %q, %v; want ErrCorrupt", size, extent.Bytes, value, err)
			}
			continue
		}

		if !bytes.Equal(value, durable.value) {
			t.Errorf("%d bytes: got %q, %v; want the durable value", size, value, err)
		}
		if value, err := get(t, content[:size], extent, later.key); value != nil || err != nil {
			t.Errorf("%d bytes: got %q, %v; want no row beyond the extent", size, value, err)
		}
	}
}

// A user can store a value file as a value. Its records must not be taken for the store's own.
func TestSalvageIgnoresRecordsInsideValues(t *testing.T) {
	inner, _ := encode(t, rowAt(2, "a", "forged"))
	content, _ := encode(t, rowAt(2, "a", string(inner)), rowAt(3, "a", "intact"))
	content[len(fileHeader)] ^= 1

	if got := salvage(t, content); !slices.Equal(got, []string{"intact"}) {
		t.Errorf("salvaged %q, want only the intact value", got)
	}
}

// Clients choose the keys, so they can make tags collide.
func TestKeysWithTheSameTag(t *testing.T) {
	var rows []row
	byTag := map[uint32]row{}
	for i := uint64(0); rows == nil; i++ {
		name := fmt.Sprintf("%016x", i*0x9e3779b97f4a7c15)
		r := rowAt(2, name, name)
		if other, collides := byTag[tagOf(r.key)]; collides {
			rows = []row{r, other}
		}
		byTag[tagOf(r.key)] = r
	}
	slices.SortFunc(rows, func(a, b row) int { return bytes.Compare(a.key, b.key) })

	content, extent := encode(t, rows...)
	for _, r := range rows {
		if value, err := get(t, content, extent, r.key); !bytes.Equal(value, r.value) {
			t.Errorf("got %q, %v; want %q", value, err, r.value)
		}
	}
}

// FuzzValueFile checks that no content makes a reader panic or return a wrong value.
func FuzzValueFile(f *testing.F) {
	only := rowAt(2, "a", "value")
	content, extent := encode(f, only)
	f.Add(content)

	f.Fuzz(func(t *testing.T, content []byte) {
		salvage(t, content)
		if value, err := get(t, content, extent, only.key); err == nil && !bytes.Equal(value, only.value) {
			t.Errorf("got %q, want %q or an error", value, only.value)
		}
	})
}
