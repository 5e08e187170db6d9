package vfstest

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"

	"raftsman.dev/node/disk/vfs"
)

// A Faulty file system injects errors according to rules. A rule can fail each kind of operation, and a failed
// operation does not change the disk.
func TestEachOperationCanFail(t *testing.T) {
	broken := errors.New("broken")
	for op, act := range map[Op]func(vfs.FS) error{
		OpCreate:   func(f vfs.FS) error { _, err := f.Create("d/new"); return err },
		OpOpen:     func(f vfs.FS) error { _, err := f.Open("d/f"); return err },
		OpRemove:   func(f vfs.FS) error { return f.RemoveAll("d/f") },
		OpRename:   func(f vfs.FS) error { return f.Rename("d/f", "d/g") },
		OpMkdir:    func(f vfs.FS) error { return f.MkdirAll("d/sub") },
		OpList:     func(f vfs.FS) error { _, err := f.List("d"); return err },
		OpSyncDir:  func(f vfs.FS) error { return f.SyncDir("d") },
		OpLock:     func(f vfs.FS) error { _, err := f.Lock("d/l"); return err },
		OpRead:     onFile(func(f vfs.File) error { _, err := f.ReadAt(make([]byte, 1), 0); return err }),
		OpWrite:    onFile(func(f vfs.File) error { _, err := f.WriteAt([]byte("x"), 0); return err }),
		OpSync:     onFile(func(f vfs.File) error { return f.Sync() }),
		OpTruncate: onFile(func(f vfs.File) error { return errors.Join(f.Truncate(9), f.Preallocate(99)) }),
	} {
		m := NewMem()
		must(t, m.MkdirAll("d"), create(t, m, "d/f", "content").Close())
		f := NewFaulty(m, Rule{Ops: op, Path: "d", Err: broken})
		wantError(t, act(f), broken)
		names, err := m.List("d")
		must(t, err)
		if fmt.Sprint(names) != "[f]" {
			t.Errorf("directory after the failed operation %b = %v, want only f", op, names)
		}
		if got := content(t, m, "d/f"); got != "content" {
			t.Errorf("file after the failed operation %b = %q, want it unchanged", op, got)
		}

		// The same operation succeeds if one rule is for other operations on another path, and the other rule lets the
		// first two calls pass.
		f.Set(Rule{Ops: OpAny &^ op, Path: "elsewhere", Err: broken}, Rule{Ops: op, After: 2, Err: broken})
		must(t, act(f))
	}
}

// onFile returns a function that opens the file "d/f", calls act on it, and closes it.
func onFile(act func(vfs.File) error) func(vfs.FS) error {
	return func(f vfs.FS) error {
		file, err := f.Open("d/f")
		if err != nil {
			return err
		}
		return errors.Join(act(file), file.Close())
	}
}

// The first After operations succeed, the next Times fail, and the rest succeed. Every rule has its own count.
func TestRulesCount(t *testing.T) {
	m := NewMem()
	broken, late := errors.New("broken"), errors.New("late")

	f := NewFaulty(m, Rule{
		Ops:   OpSync,
		Path:  "log",
		After: 2,
		Times: 2,
		Err:   broken,
	}, Rule{Ops: OpSync, After: 6, Err: late})

	log, other := create(t, f, "log-1", ""), create(t, f, "other", "")
	var seen []string
	for range 4 {
		seen = append(seen, fmt.Sprint(log.Sync()), fmt.Sprint(other.Sync()))
	}

	// The first rule counts only the log's syncs, and fails the third and the fourth. The second rule counts all
	// syncs, and fails them from the seventh on. Both rules select the seventh sync, and the first rule wins.
	want := []string{
		"<nil>", "<nil>",
		"<nil>", "<nil>",
		"sync log-1: broken", "<nil>",
		"sync log-1: broken", "sync other: late",
	}
	if !slices.Equal(seen, want) {
		t.Fatalf("syncs returned %q, want %q", seen, want)
	}

	must(t, log.Close(), other.Close())
}

// A torn write stores only its first half. A Flip rule corrupts one bit in the result of a read, but not in the file.
func TestTornWriteAndFlippedBit(t *testing.T) {
	m := NewMem()
	f := NewFaulty(m, Rule{Ops: OpWrite, Times: 1, Torn: true, Err: syscall.EIO})
	file, err := f.Create("f")
	must(t, err)
	n, err := file.WriteAt([]byte("12345678"), 0)
	wantError(t, err, syscall.EIO)
	if n != 4 || content(t, m, "f") != "1234" {
		t.Fatalf("partial write: got %d bytes and the content %q, want 4 and 1234", n, content(t, m, "f"))
	}

	_, err = file.WriteAt([]byte("12345678"), 0)
	must(t, err)

	// Only the second of three reads is affected.
	f.Set(Rule{Ops: OpRead, After: 1, Times: 1, Flip: true})
	for i, want := range []int{0, 1, 0} {
		b := make([]byte, 8)
		_, err = file.ReadAt(b, 0)
		must(t, err)
		if flipped := differingBits(string(b), "12345678"); flipped != want {
			t.Fatalf("read %d: %q has %d flipped bits, want %d", i, b, flipped, want)
		}
	}

	must(t, file.Close())
}

func differingBits(a, b string) int {
	n := 0
	for i := range a {
		for x := a[i] ^ b[i]; x != 0; x &= x - 1 {
			n++
		}
	}
	return n
}

// A blocked operation does not delay other operations, and continues when it is released.
func TestHangBlocksOnlyMatchingOperations(t *testing.T) {
	release := make(chan struct{})
	f := NewFaulty(NewMem(), Rule{Ops: OpSync, Path: "slow", Hang: release}, Rule{
		Ops:  OpSync,
		Path: "gone",
		Hang: release,
		Err:  syscall.EIO,
	})

	slow := create(t, f, "slow", "1")
	gone := create(t, f, "gone", "2")
	quick := create(t, f, "quick", "3")
	var waiting sync.WaitGroup
	var errs [2]error
	waiting.Go(func() { errs[0] = slow.Sync() })
	waiting.Go(func() { errs[1] = gone.Sync() })
	must(t, quick.Sync())
	close(release)
	waiting.Wait()
	must(t, errs[0])
	wantError(t, errs[1], syscall.EIO)
	must(t, slow.Close(), gone.Close(), quick.Close())
}

// Operations inside WithoutFaults neither fail nor use up a rule's count.
func TestWithoutFaults(t *testing.T) {
	f := NewFaulty(NewMem(), Rule{Ops: OpCreate, Times: 1, Err: syscall.EIO})
	f.WithoutFaults(func() {
		if _, err := f.Create("a"); err != nil {
			t.Fatal(err)
		}
	})
	if _, err := f.Create("b"); !errors.Is(err, syscall.EIO) {
		t.Fatalf("first Create after WithoutFaults: error = %v, want EIO: suspended rules must not count", err)
	}
}
