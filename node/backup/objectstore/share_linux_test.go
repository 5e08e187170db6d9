package objectstore_test

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"raftsman.dev/node/backup/objectstore"
)

// failSystemCall makes a system call fail in the test's goroutine. The seccomp filter cannot be removed, so the thread
// stays locked, and ends with the goroutine.
func failSystemCall(t *testing.T, number uint32, errno unix.Errno) {
	t.Helper()
	runtime.LockOSThread()

	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // loads the number of the system call
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: number, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(errno)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	noError(t, unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
	_, _, result := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER,
		uintptr(unsafe.Pointer(program)))
	if result != 0 {
		t.Fatalf("install the seccomp filter: %v", result)
	}
}

// An SMB share, such as Azure Files, rejects chmod and hard links. A failing disk still fails the write.
func TestDirectoryOnAShare(t *testing.T) {
	for errno, want := range map[unix.Errno]error{unix.EPERM: nil, unix.EOPNOTSUPP: nil, unix.EIO: unix.EIO} {
		t.Run(errno.Error(), func(t *testing.T) {
			store := open(t, t.TempDir())
			failSystemCall(t, unix.SYS_FCHMOD, errno)
			failSystemCall(t, unix.SYS_LINKAT, unix.EOPNOTSUPP)

			if err := store.Put(t.Context(), "data", strings.NewReader("v"), 1); !errors.Is(err, want) {
				t.Errorf("Put error = %v, want %v", err, want)
			}
			if err := store.PutIfAbsent(t.Context(), "manifest", []byte("v")); !errors.Is(err, want) {
				t.Errorf("PutIfAbsent error = %v, want %v", err, want)
			}
			if want == nil {
				wantExclusive(t, store, false)
				wantListing(t, store, "", "data:1", "manifest:1")
			}
		})
	}
}

func TestFilesAreGroupReadable(t *testing.T) {
	dir := t.TempDir()
	put(t, open(t, dir), "name", "v")

	info, err := os.Stat(filepath.Join(dir, "name"))
	noError(t, err)
	if got := info.Mode().Perm(); got != 0o640 {
		t.Errorf("mode = %o, want 640", got)
	}
}

// A file system that cannot sync directories is accepted, but a failed sync is not.
func TestSyncOfADirectoryOnAShare(t *testing.T) {
	for errno, want := range map[unix.Errno]error{unix.EINVAL: nil, unix.EIO: unix.EIO} {
		t.Run(errno.Error(), func(t *testing.T) {
			failSystemCall(t, unix.SYS_FSYNC, errno)
			if err := objectstore.SyncDir(t.TempDir()); !errors.Is(err, want) {
				t.Errorf("SyncDir error = %v, want %v", err, want)
			}
		})
	}
}
