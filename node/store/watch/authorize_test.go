package watch

import (
	"slices"
	"testing"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

// A watcher that has lost its read permission is canceled when users or roles change, and when a snapshot is installed.
// It is also canceled before it would receive a later event, even if the hub has not been told of the change yet. A
// second watcher, which needs no permission, is not affected.
func TestLostPermission(t *testing.T) {
	event := kv.KeyValue{Key: []byte("k"), Version: 1}
	for name, then := range map[string]func(*fixture){
		"change":   func(f *fixture) { f.hub.Publish(kv.Changes{Revision: 2, AuthChanged: true}) },
		"snapshot": func(f *fixture) { f.hub.Publish(kv.Changes{Revision: 2, Switched: true}) },
		"event":    func(f *fixture) { f.write(event) },
	} {
		f := newFixture(t, Options{})
		var refusal error
		f.watch(Request{Key: event.Key, Authorize: func(auth.Range) error { return refusal }})
		f.watch(Request{Key: []byte("other")})
		f.write(event)
		if got := f.responses(); len(got) != 3 {
			t.Fatalf("%s: responses with permission = %q, want two creations and one event", name, got)
		}

		refusal = auth.ErrDenied
		then(f)
		want := []string{describe(Response{Revision: f.hub.revision(), Canceled: true, Err: refusal})}
		if got := f.responses(); !slices.Equal(got, want) {
			t.Errorf("%s: responses after the revocation = %q, want %q", name, got, want)
		}
		if got := f.hub.Stats().Watchers; got != 1 {
			t.Errorf("%s: Watchers = %d, want 1", name, got)
		}
	}
}
