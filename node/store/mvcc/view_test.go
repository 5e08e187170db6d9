package mvcc

import (
	"errors"
	"testing"

	"raftsman.dev/node/store/engine"
)

// WithValue finds the value of an event that was read from another store, which may store the value in a different
// form. This happens when a watcher has queued an event and its member then installs a snapshot.
func TestWithValueInAnotherStore(t *testing.T) {
	const value = "a separated value"
	before := newTestStore(t, 100)
	before.write(value, numbered(1))

	var bare KeyValue
	must(t, before.view().BareEvents(1, func(e Event) bool {
		bare = e.KV.Clone()
		return true
	}))

	after := newTestStore(t, 100)
	if _, err := after.view().WithValue(bare); !errors.Is(err, engine.ErrCorrupt) {
		t.Errorf("a store without the version returns %v, want ErrCorrupt", err)
	}

	after.opts.ValueSeparationThreshold = 1000
	after.write(value, numbered(1))
	for _, s := range []*testStore{before, after} {
		if kv, err := s.view().WithValue(bare); string(kv.Value) != value || err != nil {
			t.Errorf("the value is %q (error %v), want %q", kv.Value, err, value)
		}
	}
}
