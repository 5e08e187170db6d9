package kv

import (
	"fmt"
	"testing"
)

// A Salvager suppresses repeated reports of a key, but remembers only a bounded number of keys for that. The test
// reports each key twice, and exceeds the memory limit several times.
func TestUncertainKeysTakeBoundedMemory(t *testing.T) {
	const keyBytes = 1 << 10
	const fitting = maxUncertainBytes / keyBytes

	reported := 0
	s := &Salvager{report: func(Loss) { reported++ }, uncertain: map[[2]string]bool{}}
	for i := range 3 * fitting {
		key := fmt.Appendf(nil, "%0*d", keyBytes, i)
		s.reportUncertain(key, nil)
		s.reportUncertain(key, nil)
	}

	if reported != 3*fitting {
		t.Errorf("reported %d keys, want %d", reported, 3*fitting)
	}
	if len(s.uncertain) > fitting {
		t.Errorf("%d keys are in memory, want at most %d", len(s.uncertain), fitting)
	}
}
