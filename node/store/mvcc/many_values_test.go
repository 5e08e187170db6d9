package mvcc

import "testing"

// A valuePass buffers versions, so that it can read their large values in disk order. It counts the size of keys, not
// only of values, towards its memory limit.
func TestPassCountsKeys(t *testing.T) {
	s := newTestStore(t, 4)
	pass := valuePass{r: s.db, visit: func(KeyValue) error { return nil }, maxBytes: 16_000}
	pass.versions = []KeyValue{{}} // a non-empty buffer forces the next versions to be buffered too
	for range 10 {
		must(t, pass.add(KeyValue{Key: make([]byte, 8000)}))
	}

	if len(pass.versions) > 2 {
		t.Errorf("the pass buffers %d keys of 8000 bytes, want at most 2 (%d bytes)", len(pass.versions), pass.maxBytes)
	}
}
