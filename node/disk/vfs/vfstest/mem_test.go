package vfstest

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/node/disk/vfs"
)

// Mem is an in-memory disk. Mem.Crash returns a copy of it as after a power loss, in which each unsynced directory
// change and each unsynced sector is kept or lost at random. Most tests here crash one disk many times, and check the
// set of possible results.

// crashes returns the disks after n power losses with different random outcomes.
func crashes(m *Mem, n uint64) []*Mem {
	var all []*Mem
	for seed := range n {
		all = append(all, m.Crash(rand.New(rand.NewPCG(seed, 5))))
	}
	return all
}

// missing stands for the content of a file that does not exist.
const missing = "<missing>"

// contentAfterCrash returns a file's content on a crashed disk, or missing.
func contentAfterCrash(t *testing.T, m *Mem, path string) string {
	t.Helper()
	b, err := vfs.ReadFile(m, path, 1<<20)
	if errors.Is(err, fs.ErrNotExist) {
		return missing
	}
	must(t, err)
	return string(b)
}

// possibleContents simulates many power losses, and returns the distinct contents that a file has afterwards, sorted.
func possibleContents(t *testing.T, m *Mem, path string) []string {
	t.Helper()
	var all []string
	for _, after := range crashes(m, 200) {
		all = append(all, contentAfterCrash(t, after, path))
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// TestCrashOutcomes follows one file from its creation to its removal, and checks after each step which results a power
// loss can have.
func TestCrashOutcomes(t *testing.T) {
	m := NewMem()
	wantPossible := func(when, path string, want ...string) {
		t.Helper()
		slices.Sort(want)
		if got := possibleContents(t, m, path); !slices.Equal(got, want) {
			t.Errorf("%s: possible contents of %s = %q, want %q", when, path, got, want)
		}
	}

	// A new file is durable only once its content, its name and its directory's name are synced.
	must(t, m.MkdirAll("d"))
	f, err := m.Create("d/f")
	must(t, err)
	_, err = f.WriteAt([]byte("one"), 0)
	must(t, err)
	wantPossible("nothing is synced", "d/f", missing, "", "one")
	must(t, f.Sync())
	wantPossible("only the content is synced", "d/f", missing, "one")
	must(t, m.SyncDir("d"))
	wantPossible("the directory's own name is not synced", "d/f", missing, "one")
	must(t, m.SyncDir("."))
	wantPossible("everything is synced", "d/f", "one")

	// An overwrite and a truncation survive independently of each other.
	_, err = f.WriteAt([]byte("two"), 0)
	must(t, err)
	wantPossible("after an overwrite", "d/f", "one", "two")
	must(t, f.Truncate(1))
	wantPossible("after an overwrite and a truncation", "d/f", "one", "two", "o", "t")
	must(t, f.Sync())
	wantPossible("the truncation is synced", "d/f", "t")

	// A rename is atomic, so the file always has exactly one of its two names.
	must(t, m.Rename("d/f", "g"))
	wantPossible("after a rename", "d/f", missing, "t")
	wantPossible("after a rename", "g", missing, "t")
	for _, after := range crashes(m, 200) {
		atOldName := contentAfterCrash(t, after, "d/f")
		atNewName := contentAfterCrash(t, after, "g")
		if (atOldName == missing) == (atNewName == missing) {
			t.Fatalf("after a rename: d/f holds %q and g holds %q, want exactly one missing", atOldName, atNewName)
		}
	}
	must(t, m.SyncDir("."))
	wantPossible("the rename's target directory is synced", "d/f", missing)
	wantPossible("the rename's target directory is synced", "g", "t")

	// A removal is durable once the directory is synced.
	must(t, m.Remove("g"))
	wantPossible("after a removal", "g", missing, "t")
	must(t, m.SyncDir("."))
	wantPossible("the removal is synced", "g", missing)
	must(t, f.Close())
}

// A power loss keeps or loses each sector of an unsynced write independently, but never splits a sector. The test
// overwrites the middle of a file of three sectors, from sector 0.5 to sector 2.5:
//
//	| a b | b b | b a |
func TestCrashTearsWritesBySector(t *testing.T) {
	m := NewMem()
	f := create(t, m, "f", strings.Repeat("a", 3*sector))
	must(t, f.Sync(), m.SyncDir("."))
	_, err := f.WriteAt(bytes.Repeat([]byte("b"), 2*sector), sector/2)
	must(t, err)
	kinds := map[string]bool{}

	for _, after := range crashes(m, 200) {
		got := contentAfterCrash(t, after, "f")
		if len(got) != 3*sector {
			t.Fatalf("size after the crash: got %d bytes, want %d", len(got), 3*sector)
		}

		// Sample one byte before the write, one from each of its three sectors, and one after it.
		shape := ""
		for _, at := range []int{0, sector / 2, sector, 2 * sector, 2*sector + sector/2} {
			shape += got[at : at+1]
		}

		if shape[0] != 'a' || shape[4] != 'a' {
			t.Fatalf("sampled bytes = %s, want the first and last to be 'a', because they were not written", shape)
		}

		for at, n := sector/2, 0; at < 2*sector+sector/2; at += n { // each sector must be kept or lost as a whole
			n = min(sector-at%sector, 2*sector+sector/2-at)
			if part := got[at : at+n]; part != strings.Repeat(part[:1], n) {
				t.Fatalf("sector = %q, want it entirely old or entirely new", part)
			}
		}

		kinds[shape] = true
	}

	if len(kinds) != 8 {
		t.Fatalf("distinct results = %v, want all 8 combinations of three sectors", kinds)
	}
}

// The disk that Crash returns is independent of the original.
func TestCrashCopiesTheDisk(t *testing.T) {
	m := NewMem()
	f := create(t, m, "f", "old")
	lock, err := m.Lock("lock")
	must(t, err)
	must(t, f.Sync(), m.SyncDir("."))
	after := m.Crash(rand.New(rand.NewPCG(1, 1)))
	g, err := after.Open("f")
	must(t, err)
	_, err = g.WriteAt([]byte("new"), 0)
	must(t, err)
	if a, b := contentAfterCrash(t, m, "f"), contentAfterCrash(t, after, "f"); a != "old" || b != "new" {
		t.Fatalf("content = %q on the original and %q on the crashed disk, want \"old\" and \"new\"", a, b)
	}

	again, err := after.Lock("lock") // a power loss releases locks
	must(t, err)
	must(t, again.Close(), lock.Close(), f.Close(), g.Close())
}

// After a power loss during WriteFile, the file has either the old or the new content.
func TestWriteFileIsAtomic(t *testing.T) {
	// cut is the number of disk operations that succeed before the power fails. It grows until WriteFile completes.
	for cut := 0; ; cut++ {
		m := NewMem()
		must(t, vfs.WriteFile(m, ".", "f", []byte("old")))
		stop := errors.New("power")
		err := vfs.WriteFile(NewFaulty(m, Rule{Ops: OpChange, After: cut, Err: stop}), ".", "f", []byte("new"))
		for _, got := range possibleContents(t, m, "f") {
			if err == nil && got != "new" {
				t.Fatalf("content after a successful WriteFile = %q, want \"new\"", got)
			}
			if got != "old" && got != "new" {
				t.Fatalf("content after %d operations = %q, want \"old\" or \"new\"", cut, got)
			}
		}

		if err == nil {
			if cut < 5 {
				t.Fatalf("WriteFile has only %d operations, want at least 5", cut)
			}
			return
		}

		wantError(t, err, stop)
	}
}

// TestMemMatchesOS runs the same random operations on Mem and on the real file system. Both must produce the same
// names, contents and errors.
func TestMemMatchesOS(t *testing.T) {
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 3))
		top := t.TempDir()
		m := NewMem()
		must(t, m.MkdirAll(top))
		name := func() string {
			return top + "/" + []string{"a", "b", "c"}[rng.IntN(3)] + []string{"", "/x", "/y", "/x/z"}[rng.IntN(4)]
		}

		for step := range 400 {
			op := rng.IntN(operations)
			one := name()
			two := name()
			text := fmt.Sprint(step)
			if strings.HasPrefix(two+"/", one+"/") {
				op = min(op, opRemove) // replaces a rename, because a directory cannot move into itself
			}

			var results [2]string
			for i, f := range []vfs.FS{vfs.OS(), m} {
				results[i] = perform(f, op, one, two, text)
			}

			if results[0] != results[1] {
				t.Fatalf("seed %d, step %d, operation %d on %s and %s: vfs.OS returned %s, Mem returned %s",
					seed, step, op, one, two, results[0], results[1])
			}
		}
	}
}

// The operations of perform. Creating a file has two numbers, so that it is chosen twice as often.
const (
	opCreate = iota
	opCreateToo
	opMkdir
	opList
	opRead
	opRemove
	opRename
	operations
)

// perform runs operation op on the path one, and describes its result in a form that can be compared between file
// systems. two is the target of a rename, and text is the content of a new file.
func perform(f vfs.FS, op int, one, two, text string) string {
	var err error
	var out any
	switch op {
	case opCreate, opCreateToo:
		var file vfs.File
		if file, err = f.Create(one); err == nil {
			_, err = file.WriteAt([]byte(text), 0)
			err = errors.Join(err, file.Close())
		}
	case opMkdir:
		err = f.MkdirAll(one)
	case opList:
		out, err = f.List(one)
	case opRead:
		out, err = vfs.ReadFile(f, one, 100)
	case opRemove:
		err = f.Remove(one)
	case opRename:
		err = f.Rename(one, two)
	}

	if err != nil {
		return fmt.Sprint("failed, missing: ", errors.Is(err, fs.ErrNotExist), ", exists: ",
			errors.Is(err, fs.ErrExist))
	}

	return fmt.Sprintf("done %v", out)
}

// Lost reports how many directory changes and sectors a crash has discarded. Each of 64 disks crashes with three
// unsynced sectors in file "a", and with the unsynced name "b".
func TestLostCountsDiscardedChanges(t *testing.T) {
	names, sectors := 0, 0
	for seed := range uint64(64) {
		m := NewMem()
		f, err := m.Create("a")
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(m.SyncDir("."), f.Sync()); err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteAt(make([]byte, 3*sector), 0); err != nil {
			t.Fatal(err)
		}

		if _, err := m.Create("b"); err != nil {
			t.Fatal(err)
		}

		after := m.Crash(rand.New(rand.NewPCG(seed, 1)))
		n, s := after.Lost()
		if _, err := after.Open("b"); (err != nil) != (n == 1) {
			t.Fatalf("seed %d: Lost reports %d names, but Open of the unsynced file returns %v; want them to agree",
				seed, n, err)
		}

		names, sectors = names+n, sectors+s
	}
	if names == 0 || names == 64 {
		t.Fatalf("%d of 64 names were lost, want some but not all", names)
	}
	if sectors == 0 || sectors == 3*64 {
		t.Fatalf("%d of 192 sectors were lost, want some but not all", sectors)
	}
}

// Corrupt changes a file's content on one disk only. It does not affect an earlier clone, and rejects a directory.
func TestCorruptDoesNotAffectAClone(t *testing.T) {
	m := NewMem()
	if err := m.MkdirAll("d"); err != nil {
		t.Fatal(err)
	}

	f, err := m.Create("d/a")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte("sound"), 0); err != nil {
		t.Fatal(err)
	}

	copied := m.Clone()
	if err := m.Corrupt("d/a", func(b []byte) []byte { b[0] = 'b'; return b[:4] }); err != nil {
		t.Fatal(err)
	}

	damaged, err := vfs.ReadFile(m, "d/a", 100)
	if err != nil || string(damaged) != "boun" {
		t.Fatalf("ReadFile after Corrupt = %q, %v; want \"boun\"", damaged, err)
	}

	kept, err := vfs.ReadFile(copied.Crash(rand.New(rand.NewPCG(1, 1))), "d/a", 100)
	if err != nil || string(kept) != "sound" {
		t.Fatalf("ReadFile on the crashed clone = %q, %v; want \"sound\", because a clone is fully synced", kept, err)
	}
	if err := m.Corrupt("d", func(b []byte) []byte { return b }); err == nil {
		t.Fatal("Corrupt on a directory succeeded, want an error")
	}
}
