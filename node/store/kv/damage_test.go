package kv

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/mvcc"
)

// storeWithValues creates a store whose values are kept in separate rows, and returns the path of the table that holds
// them.
func storeWithValues(t *testing.T, fs *vfs.MemFS) (table string) {
	t.Helper()
	s := mustOpen(t, "s", Options{FS: fs, ValueSeparationThreshold: 1})
	mustApply(t, s, puts(1, 3, letter, "the value"))
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}
	mustClose(t, s)

	const dir = "s/gen-0000000000000001/"
	names, err := fs.List(dir)
	i := slices.IndexFunc(names, func(name string) bool {
		return strings.HasSuffix(name, ".sst") && strings.Contains(string(readFile(t, fs, dir+name)), "the value")
	})
	if err != nil || i < 0 {
		t.Fatalf("no table of %v has the values: %v", names, err)
	}
	return dir + names[i]
}

// Check detects a flipped bit in any byte of a table, even while the block cache hides the corruption from reads.
func TestCheckReadsEveryByte(t *testing.T) {
	fs := vfs.NewMem()
	table := storeWithValues(t, fs)
	s := mustOpen(t, "s", Options{FS: fs})
	defer mustClose(t, s)
	// Read everything, to fill the block cache.
	hashOf(t, s)

	// Check calls its argument between reads, to limit its rate.
	unpaced := func(int) error { return nil }
	if err := errors.Join(s.Check(unpaced), s.Damage()); err != nil {
		t.Fatalf("Check of an intact store: error = %v, want nil", err)
	}
	if err := s.Check(func(int) error { return engine.ErrStop }); !errors.Is(err, engine.ErrStop) {
		t.Fatalf("Check that pace stops: error = %v, want ErrStop", err)
	}
	if err := s.Damage(); err != nil {
		t.Fatalf("Damage after a stopped check = %v, want nil", err)
	}

	content := readFile(t, fs, table)
	for at := range content {
		content[at] ^= 1
		writeFile(t, fs, table, content)
		if err := s.Check(unpaced); !errors.Is(err, ErrCorrupt) {
			t.Errorf("Check with a flipped bit in byte %d of %d: error = %v, want ErrCorrupt", at, len(content), err)
		}
		if damage := s.Damage(); !strings.Contains(fmt.Sprint(damage), table) {
			t.Errorf("Damage = %v, want an error that mentions %s", damage, table)
		}
		content[at] ^= 1
	}

	if err := errors.Join(fs.Remove(table), s.Check(unpaced)); !errors.Is(err, ErrCorrupt) {
		t.Errorf("Check with a missing table: error = %v, want ErrCorrupt", err)
	}
}

// If Pebble cannot load the statistics of a corrupt table, it retries without a pause. The store must slow that down by
// calling DiskFull.Wait.
func TestBackgroundWorkPausesAtDamage(t *testing.T) {
	fs := vfs.NewMem()
	table := storeWithValues(t, fs)
	content := readFile(t, fs, table)
	content[len(content)-1] ^= 1
	writeFile(t, fs, table, content)

	paused := make(chan error, 1)
	o := Options{FS: fs}
	o.DiskFull.Wait = func(err error) error {
		select {
		case paused <- err:
		default:
		}
		return nil
	}
	s := mustOpen(t, "s", o)
	defer mustClose(t, s)

	if err := <-paused; !errors.Is(err, ErrCorrupt) {
		t.Errorf("Wait was called with %v, want ErrCorrupt", err)
	}
	if s.Damage() == nil {
		t.Error("Damage = nil, want the corruption")
	}
}

// A write is applied even if a value that only its response needs is lost. The test removes the row that holds a large
// value, and then applies a transaction that reads the key and deletes it.
func TestDamagedResponse(t *testing.T) {
	w, s := &entryBuilder{}, newTestStore(t).Store
	mustApply(t, s, []Entry{w.put("k", strings.Repeat("v", command.LargeValueBytes))})

	rows := engine.Writer{Batch: s.gen.db.NewBatch(0)}
	defer rows.Close()
	rows.Delete(mvcc.ValueRow(nil, 2, []byte("k")))
	must(t, rows.Commit())

	res := mustApply(t, s, []Entry{w.entry(get("k").Success[0], Op{Txn: new(get("k"))}, deletePrefix("k"))})[0]
	must(t, res.Err)
	if res.Revision != 3 {
		t.Errorf("Revision = %d, want 3", res.Revision)
	}
	if !res.ResponseDamaged || res.Responses != nil {
		t.Errorf("ResponseDamaged = %v and Responses = %+v, want true and nil", res.ResponseDamaged, res.Responses)
	}
	if s.Damage() == nil {
		t.Error("Damage = nil, want the missing value")
	}
}
