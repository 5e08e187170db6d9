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
	hashOf(t, s)

	unpaced := func(int) error { return nil }
	if err := errors.Join(s.Check(unpaced), s.Damage()); err != nil {
		t.Fatalf("an intact store: %v", err)
	}
	if err := s.Check(func(int) error { return engine.ErrStop }); !errors.Is(err, engine.ErrStop) || s.Damage() != nil {
		t.Fatalf("a check that is stopped: %v; damage: %v", err, s.Damage())
	}

	content := readFile(t, fs, table)
	for at := range content {
		content[at] ^= 1
		writeFile(t, fs, table, content)
		if err := s.Check(unpaced); !errors.Is(err, ErrCorrupt) || !strings.Contains(fmt.Sprint(s.Damage()), table) {
			t.Errorf("a flipped bit at %d of %d: %v", at, len(content), err)
		}
		content[at] ^= 1
	}

	if err := errors.Join(fs.Remove(table), s.Check(unpaced)); !errors.Is(err, ErrCorrupt) {
		t.Errorf("a missing table: %v", err)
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

	if err := <-paused; !errors.Is(err, ErrCorrupt) || s.Damage() == nil {
		t.Errorf("the pause is for %v, and the damage is %v", err, s.Damage())
	}
}

// A write is applied even if a value that only its response needs is lost.
func TestDamagedResponse(t *testing.T) {
	w, s := &entryBuilder{}, newLimitStore(t).Store
	mustApply(t, s, []Entry{w.put("k", strings.Repeat("v", command.LargeValueBytes))})

	rows := engine.Writer{Batch: s.gen.db.NewBatch(0)}
	defer rows.Close()
	rows.Delete(mvcc.ValueRow(nil, 2, []byte("k")))
	must(t, rows.Commit())

	res := mustApply(t, s, []Entry{w.entry(get("k").Success[0], Op{Txn: new(get("k"))}, deleteOn("k"))})[0]
	if res.Err != nil || !res.ResponseDamaged || res.Responses != nil || res.Revision != 3 || s.Damage() == nil {
		t.Errorf("the result is %+v, and the damage %v", res, s.Damage())
	}
}
