package watch

import (
	"slices"
	"testing"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

// A watcher that has lost its read permission is canceled when users or roles change, and when a snapshot is installed.
// It is also canceled before it would receive a later event, even if the hub has not been told of the change yet.
func TestLostPermission(t *testing.T) {
	event := kv.KeyValue{Key: []byte("k"), Version: 1}
	for name, then := range map[string]func(*fixture){
		"change":   func(b *fixture) { b.hub.Publish(kv.Changes{Revision: 2, AuthChanged: true}) },
		"snapshot": func(b *fixture) { b.hub.Publish(kv.Changes{Revision: 2, Switched: true}) },
		"event":    func(b *fixture) { b.write(event) },
	} {
		b := newFixture(t, Options{})
		var refusal error
		b.watch(Request{Key: event.Key, Authorize: func(auth.Range) error { return refusal }})
		b.watch(Request{Key: []byte("other")})
		b.write(event)
		if got := b.responses(); len(got) != 3 {
			t.Fatalf("%s: responses with permission = %q, want two creations and one event", name, got)
		}

		refusal = auth.ErrDenied
		then(b)
		want := []string{describe(Response{Revision: b.hub.revision(), Canceled: true, Err: refusal})}
		if got := b.responses(); !slices.Equal(got, want) {
			t.Errorf("%s: responses after the revocation = %q, want %q", name, got, want)
		}
		if got := b.hub.Stats().Watchers; got != 1 {
			t.Errorf("%s: Watchers = %d, want 1", name, got)
		}
	}
}
