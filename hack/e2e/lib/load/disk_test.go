package load

import (
	"os"
	"slices"
	"testing"
	"time"

	"raftsman.dev/hack/e2e/lib/history"
)

func TestDisk(t *testing.T) {
	const ms = time.Millisecond
	dir := t.TempDir()
	d, err := WatchDisk(t.Context(), dir, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	until(t, "a byte is durable", func() bool {
		files, err := os.ReadDir(dir)
		if err != nil || len(files) != 1 {
			t.Fatalf("the directory has %v (error %v), want one file", files, err)
		}
		info, err := files[0].Info()
		return err == nil && info.Size() > 0
	})
	if _, err := d.Stop(); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("files are left: %v (%v)", left, err)
	}

	d.syncs = nil // ignore real stalls of this machine
	d.took(history.Gap{From: 0, To: 499 * ms})
	d.took(history.Gap{From: 700 * ms, To: 1300 * ms})
	d.done <- nil
	gaps, err := d.Stop()
	if want := []history.Gap{{From: 700 * ms, To: 1300 * ms}}; err != nil || !slices.Equal(gaps, want) {
		t.Errorf("stalls: %v, %v, want %v", gaps, err, want)
	}
}
