package memorylimit

import (
	"slices"
	"testing"
)

// Memory is released a few times after a burst, but neither during the load nor in a long rest.
func TestReleaseFollowsBursts(t *testing.T) {
	const quiet, busy = busyBytes / 10, busyBytes
	var r Releaser
	var allocated uint64
	var released []int

	for i, bytes := range []uint64{quiet, busy, busy, quiet, busy, quiet, quiet, quiet, quiet, quiet, quiet} {
		allocated += bytes
		if r.isDue(allocated) {
			released = append(released, i)
		}
	}
	if want := []int{3, 5, 6, 7}; !slices.Equal(released, want) {
		t.Errorf("memory is released at the calls %v, want %v", released, want)
	}
}
