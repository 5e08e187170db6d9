package ondisk_test

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"raftsman.dev/node/replication/storage/ondisk"
)

// If a member stops because it has run out of file descriptors, the advice must not blame the disk.
func TestRemedy(t *testing.T) {
	text := ondisk.Remedy(fmt.Errorf("make a segment: %w", os.NewSyscallError("open", syscall.EMFILE)))
	if strings.Contains(text, "disk") {
		t.Errorf("the remedy for EMFILE is %q, want no mention of the disk", text)
	}
	if text := ondisk.Remedy(syscall.EIO); !strings.Contains(text, "disk") {
		t.Errorf("the remedy for EIO is %q, want it to mention the disk", text)
	}
}
