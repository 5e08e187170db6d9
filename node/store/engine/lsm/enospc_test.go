package lsm

import (
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// During shutdown, DiskFullPolicy.Wait returns an error. Each retried table then fails with the same error, which must
// not be wrapped once more per retry.
func TestRetriesKeepTheFirstError(t *testing.T) {
	policy := DiskFullPolicy{Wait: func(err error) error { return fmt.Errorf("stopped: %w", err) }}
	files := newRetryFS(vfs.NewMem(), policy, new(atomic.Uint64))

	_, first := files.Create("missing/1.sst", compacting)
	if !errors.Is(first, fs.ErrNotExist) {
		t.Fatalf("Create in a missing directory: error = %v, want ErrNotExist", first)
	}

	for retry := range 3 {
		if _, err := files.Create("2.sst", compacting); fmt.Sprint(err) != "stopped: "+first.Error() {
			t.Errorf("retry %d: error = %v, want stopped: %v", retry, err, first)
		}
	}
}
