package storage

import (
	"fmt"
	"testing"

	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
)

// The default bounds leave most of a small volume usable, and keep enough space free on a large volume for the store's
// compactions. A volume is low on space below 1/8 of its size (at most 1 GiB), and out of space below half of that. A
// log segment is 1/64 of the volume, between 1 and 64 MiB.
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
		if got := c.low(v.size); got != v.low {
			t.Errorf("%d MiB volume: low bound = %d, want %d", v.size/mib, got, v.low)
		}
		if got := c.out(v.size); got != v.out {
			t.Errorf("%d MiB volume: out bound = %d, want %d", v.size/mib, got, v.out)
		}
		if got := SegmentBytes(v.size); got != v.segment {
			t.Errorf("%d MiB volume: SegmentBytes = %d, want %d", v.size/mib, got, v.segment)
		}
	}
}

// A 1 GiB volume is low on space below 128 MiB and out of space below 64 MiB, but recovers only at 160 and 80 MiB.
func TestSpaceStateDoesNotFlap(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	s, seen := raft.Space{}, ""
	for _, free := range []int64{200, 129, 127, 130, 159, 63, 79, 81, 161, 129} {
		s = Bounds{}.evaluate(s, free*mib, gib)
		seen += fmt.Sprintf("%d %v, ", free, s)
	}

	const want = "200 has space, 129 has space, 127 low on space, 130 low on space, 159 low on space, " +
		"63 out of space, 79 out of space, 81 low on space, 161 has space, 129 has space, "
	if seen != want {
		t.Errorf("states = %q, want %q", seen, want)
	}
}

func TestExplicitBoundsOverrideDefaults(t *testing.T) {
	explicit := Bounds{Low: 5, Out: 3}
	if got := explicit.low(1 << 30); got != 5 {
		t.Errorf("low bound = %d, want 5", got)
	}
	if got := explicit.out(1 << 30); got != 3 {
		t.Errorf("out bound = %d, want 3", got)
	}
}

// After each free-space measurement, the log writer is woken if NeedsRetry is true. That is the case only if it has
// failed for lack of space, either to write a batch or to allocate a segment.
func TestRetryOnlyWhatWaits(t *testing.T) {
	s := NewSpace(Config{})
	if s.NeedsRetry() {
		t.Error("NeedsRetry = true before any failure, want false")
	}

	s.SetUnwritten(true)
	if !s.NeedsRetry() {
		t.Error("NeedsRetry = false with an unwritten batch, want true")
	}

	s.SetUnwritten(false)
	if !s.NoteLogFull(wal.ErrNoSpace) {
		t.Error("NoteLogFull(ErrNoSpace) = false, want true")
	}
	if !s.NeedsRetry() {
		t.Error("NeedsRetry = false after a failed segment allocation, want true")
	}
}
