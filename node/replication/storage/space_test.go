package storage

import (
	"fmt"
	"testing"

	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
)

// The default bounds leave most of a small volume usable, and keep enough space free on a large volume for the store's
// compactions.
func TestDiskBounds(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	c := Bounds{}
	for _, v := range []struct{ size, low, out, segment int64 }{
		{256 * mib, 32 * mib, 16 * mib, 4 * mib},
		{gib, 128 * mib, 64 * mib, 16 * mib},
		{4 * gib, 512 * mib, 256 * mib, 64 * mib},
		{100 * gib, gib, 512 * mib, 64 * mib},
		{32 * mib, 4 * mib, 2 * mib, mib},
	} {
		low := c.low(v.size)
		out := c.out(v.size)
		segment := SegmentBytes(v.size)
		if low != v.low || out != v.out || segment != v.segment {
			t.Errorf("a volume of %d MiB: low at %d MiB, out at %d, segments of %d",
				v.size/mib, low/mib, out/mib, segment/mib)
		}
	}

	s, seen := raft.Space{}, ""
	for _, free := range []int64{200, 129, 127, 130, 159, 63, 79, 81, 161, 129} {
		s = c.evaluate(s, free*mib, gib)
		seen += fmt.Sprintf("%d %v, ", free, s)
	}

	const want = "200 has space, 129 has space, 127 low on space, 130 low on space, 159 low on space, " +
		"63 out of space, 79 out of space, 81 low on space, 161 has space, 129 has space, "
	if seen != want {
		t.Errorf("states: %s", seen)
	}

	own := Bounds{Low: 5, Out: 3}
	if own.low(gib) != 5 || own.out(gib) != 3 {
		t.Error("explicit bounds are ignored")
	}
}

// A measurement wakes the log writer only if the writer has previously failed for lack of space.
func TestRetryOnlyWhatWaits(t *testing.T) {
	s := NewSpace(Config{})
	if s.NeedsRetry() {
		t.Error("a retry is requested although nothing has failed")
	}

	s.SetUnwritten(true)
	if !s.NeedsRetry() {
		t.Error("no retry for a batch for which there was no space")
	}

	s.SetUnwritten(false)
	if !s.NoteLogFull(wal.ErrNoSpace) || !s.NeedsRetry() {
		t.Error("no retry for a segment for which there was no space")
	}
}
