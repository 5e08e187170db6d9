package wal

import (
	"errors"
	"testing"
	"testing/synctest"

	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/raft"
)

// A read that hangs on the disk blocks no other call. If its segment is removed and released in the meantime, it
// answers as if it had begun afterwards, and does not report damage.
func TestHangingReadBlocksNothing(t *testing.T) {
	const entries = 10 // each fills a segment
	for _, c := range []struct {
		name      string
		compactTo raft.Index
		wantErr   error
	}{
		{"no compaction", 0, nil},
		{"the previous entry is compacted", 4, nil},
		{"the entry is compacted", 8, ErrCompacted},
	} {
		synctest.Test(t, func(t *testing.T) {
			disk := vfstest.NewFaulty(vfstest.NewMem())
			l, _, err := Open(disk, "log", Options{SegmentBytes: 4096, Create: true, Salt: testSalt})
			must(t, err)
			defer l.Close()

			appendEntry := func(i int) {
				must(t, l.Append([]raft.Batch{{Entries: []raft.Entry{entry(i, 1, string(make([]byte, 3000)))}}}))
			}
			for i := range entries {
				appendEntry(i + 1)
			}

			hang := make(chan struct{})
			disk.Set(vfstest.Rule{Ops: vfstest.OpRead, Times: 1, Hang: hang})
			var span raft.Span
			var readErr error
			go func() { span, readErr = l.Read(5, 1) }()
			synctest.Wait()

			// Without this check, the calls below would wait for a mutex, at which synctest reports no deadlock.
			if !l.mu.TryLock() {
				close(hang)
				t.Fatalf("%s: the hanging read holds the log's lock", c.name)
			}
			l.mu.Unlock()

			appendEntry(entries + 1)
			must(t, l.Compact(raft.LogStart{Position: raft.Position{Index: c.compactTo, Term: 1}}))
			for more := true; more; {
				more, err = l.Release()
				must(t, err)
			}
			close(hang)
			synctest.Wait()

			if !errors.Is(readErr, c.wantErr) {
				t.Fatalf("%s: Read error = %v, want %v", c.name, readErr, c.wantErr)
			}
			if want := (raft.Position{Index: 4, Term: 1}); readErr == nil && span.Prev != want {
				t.Errorf("%s: Prev = %v, want %v", c.name, span.Prev, want)
			}
			if readErr == nil && len(span.Entries) != 1 {
				t.Errorf("%s: Read returned %d entries, want 1", c.name, len(span.Entries))
			}
		})
	}
}
