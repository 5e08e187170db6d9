package vfstest

import (
	"math"
	"math/rand/v2"
	"syscall"
	"testing"

	"raftsman.dev/node/disk/vfs"
)

func free(t *testing.T, f vfs.FS, dir string) (int64, int64) {
	t.Helper()
	left, size, err := f.Free(dir)
	must(t, err)
	return left, size
}

// On the real file system, Free returns plausible values, and fails for a missing directory.
func TestFreeOnTheOS(t *testing.T) {
	dir := t.TempDir()
	if left, size := free(t, vfs.OS(), dir); left < 0 || size < 1 || left > size {
		t.Errorf("Free: got %d of %d bytes, want a positive size and at most that much free", left, size)
	}
	if _, _, err := vfs.OS().Free(dir + "/no"); err == nil {
		t.Error("Free of a missing directory returned no error")
	}
}

// A file can grow up to the size of the disk. Removing or truncating a file frees space.
func TestSetSize(t *testing.T) {
	m := NewMem()
	must(t, m.MkdirAll("d"))
	if left, size := free(t, m, "d"); left != math.MaxInt64 || size != math.MaxInt64 {
		t.Errorf("Free on an unlimited disk: got %d of %d bytes, want math.MaxInt64 for both", left, size)
	}

	m.SetSize(100)
	f := create(t, m, "d/f", "0123456789")
	if left, size := free(t, m, "d"); left != 90 || size != 100 {
		t.Errorf("Free: got %d of %d bytes, want 90 of 100", left, size)
	}

	// Preallocation takes the whole disk. Only writes within the preallocated 100 bytes succeed.
	must(t, f.Preallocate(100))
	_, err := f.WriteAt([]byte("xy"), 99)
	wantError(t, err, syscall.ENOSPC)
	wantError(t, f.Preallocate(101), syscall.ENOSPC)
	if _, err := f.WriteAt([]byte("z"), 99); err != nil {
		t.Errorf("WriteAt to preallocated space: error = %v, want nil", err)
	}
	if got := content(t, m, "d/f"); len(got) != 100 || got[:10] != "0123456789" || got[99] != 'z' {
		t.Errorf("the file holds %q, want 100 bytes that begin with the ten digits and end with z", got)
	}

	// No space is left for a second file, until the first file is truncated.
	g := create(t, m, "d/g", "")
	_, err = g.WriteAt([]byte("x"), 0)
	wantError(t, err, syscall.ENOSPC)
	must(t, f.Truncate(40))
	if left, _ := free(t, m, "d"); left != 60 {
		t.Errorf("Free after truncating to 40 bytes = %d, want 60", left)
	}

	// The size limit also applies to the disk after a power loss, whether or not the removal survives.
	must(t, m.Remove("d/f"))
	if left, _ := free(t, m.Crash(rand.New(rand.NewPCG(1, 1))), "."); left < 0 || left > 100 {
		t.Errorf("Free after a power loss = %d, want 0 to 100", left)
	}

	// The removed file takes no space although it is still open, so the second file can fill an enlarged disk.
	m.SetSize(200)
	must(t, g.Preallocate(200), f.Close(), g.Close())
	if left, size := free(t, m, "d"); left != 0 || size != 200 {
		t.Errorf("Free: got %d of %d bytes, want 0 of 200", left, size)
	}
}

// Writes fill the disk to the last byte. After that, every write fails until there is space again.
func TestFullDisk(t *testing.T) {
	m := NewMem()
	m.SetSize(10)
	a, b := create(t, m, "a", "123456"), create(t, m, "b", "")
	must(t, b.Preallocate(2))

	// File a takes 6 of the 10 bytes, so only 4 bytes of this write fit.
	n, err := b.WriteAt([]byte("abcdefgh"), 0)
	wantError(t, err, syscall.ENOSPC)
	if n != 4 || content(t, m, "b") != "abcd" {
		t.Fatalf("partial write: got %d bytes and the content %q, want 4 and abcd", n, content(t, m, "b"))
	}

	n, err = a.WriteAt([]byte("x"), 6)
	wantError(t, err, syscall.ENOSPC)
	wantError(t, b.Preallocate(100), syscall.ENOSPC)
	if n != 0 || content(t, m, "a") != "123456" {
		t.Fatalf("write to a full disk: got %d bytes and the content %q, want 0 and 123456", n, content(t, m, "a"))
	}

	// The size 0 removes the limit.
	m.SetSize(0)
	_, err = a.WriteAt([]byte("789"), 6)
	must(t, err)
	must(t, a.Close(), b.Close())
}
