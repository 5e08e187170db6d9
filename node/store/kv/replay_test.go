package kv

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/hack/seeds"
	"raftsman.dev/node/store/auth"
)

// A Loader fills an empty store with a state, and then replays later events, as in a restore from a backup. The test
// replays a random history in overlapping parts. The store must end up with the same events, past states and leases as
// the reference model.
func TestReplay(t *testing.T) { onEachEngine(t, testReplay) }

func testReplay(t *testing.T, g testEngine) {
	for _, seed := range seeds.Of(t, 8) {
		p := &modelTest{
			t:      t,
			seed:   seed,
			gen:    newGenerator(seed),
			engine: g,
			model:  newModel(),
		}

		// extend adds random entries to the model only. Load the model's state after the first 40 into the store.
		p.extend(40)
		s := p.open(fmt.Sprint("replay", seed))
		base := p.model.revision
		l, err := s.Load(Contents{Revision: base, Versions: versions(p.model.current()...)}, Applied{Index: 1, Term: 1})
		must(t, err)

		for range 12 {
			// Start up to four revisions early. The Loader must skip the events that it already has.
			from := l.Revision() + 1 - Revision(p.gen.rng.IntN(5))
			p.extend(1 + p.gen.rng.IntN(60))
			for _, e := range p.model.events {
				if e.KV.ModRevision >= from {
					must(t, l.Replay(e.KV))
				}
			}

			// Follow the model's compactions. The store has no history before the loaded state.
			p.model.compacted = max(p.model.compacted, base)
			if p.gen.oneIn(6) {
				p.model.compacted = p.model.revision // a revision whose events are not committed yet
			}

			must(t, l.Compact(p.model.compacted))
			p.comparePast(s)
		}

		// Restored leases count as granted by the entry that was passed to Load.
		for id, lease := range p.model.leases {
			lease.Granted = 1
			p.model.leases[id] = lease
		}

		must(t, l.Finish(Completion{Auth: auth.New(), Leases: slices.Collect(maps.Values(p.model.leases))}))
		l.Close()
		p.gen.now, p.gen.old = p.model.revision, p.model.compacted
		p.compareHistory(s)
		p.compareRows(s)
		mustClose(t, s)
	}
}

// comparePast compares the store's events, and its keys and counts at every readable revision, with the model.
func (p *modelTest) comparePast(s *Store) {
	p.t.Helper()
	var got, want []KeyValue
	v := s.View()
	defer mustClose(p.t, v)

	must(p.t, v.StoredEvents(p.model.compacted+1, func(e Event) bool {
		kv, err := v.At(0).Complete(e.KV)
		got = append(got, kv)
		return err == nil
	}))
	for _, e := range p.model.events {
		if e.KV.ModRevision > p.model.compacted {
			want = append(want, e.KV)
		}
	}

	if showKVs(got) != showKVs(want) {
		p.fatalf("events\n have %s\n want %s", showKVs(got), showKVs(want))
	}

	for at := p.model.compacted; at <= p.model.revision; at++ {
		read := readAllKeys()
		read.Success[0].Range.Revision, read.Success[0].Range.Limit = at, int64(p.gen.rng.IntN(2))
		got, err := s.Read(p.t.Context(), read)
		if want, _ := p.model.read(read); err != nil || show(&got) != show(&want) {
			p.fatalf("revision %d: %v\n have %s\n want %s", at, err, show(&got), show(&want))
		}
	}
}

// Replay rejects events that do not follow from the loaded state, in which the key a was created at revision 2.
func TestReplayChecksEvents(t *testing.T) {
	created := func(key string, at Revision) KeyValue {
		return KeyValue{Key: []byte(key), CreateRevision: at, ModRevision: at, Version: 1}
	}
	deleted := func(key string, at Revision) KeyValue { return KeyValue{Key: []byte(key), ModRevision: at} }
	skipsVersion2 := KeyValue{Key: []byte("a"), CreateRevision: 2, ModRevision: 3, Version: 3}

	for name, test := range map[string]struct {
		events []KeyValue
		want   error
	}{
		"a key is deleted and created in one revision, and then updated": {
			events: []KeyValue{
				deleted("a", 3),
				created("a", 3),
				{Key: []byte("a"), CreateRevision: 3, ModRevision: 4, Version: 2},
			},
		},
		"revision 3 is skipped": {
			events: []KeyValue{{Key: []byte("a"), CreateRevision: 2, ModRevision: 4, Version: 2}},
			want:   ErrMalformed,
		},
		"a version is skipped":       {events: []KeyValue{skipsVersion2}, want: ErrMalformed},
		"a missing key is deleted":   {events: []KeyValue{deleted("b", 3)}, want: ErrMalformed},
		"an existing key is created": {events: []KeyValue{created("a", 3)}, want: ErrMalformed},
		"a version is skipped in a revision that also creates and deletes another key": {
			events: []KeyValue{created("b", 3), deleted("b", 3), skipsVersion2},
			want:   ErrMalformed,
		},
	} {
		s := mustOpen(t, "s", smallOptions(vfs.NewMem()))
		l, err := s.Load(Contents{Revision: 2, Versions: versions(created("a", 2))}, Applied{Index: 1, Term: 1})
		must(t, err)

		for _, e := range test.events {
			err = errors.Join(err, l.Replay(e))
		}
		if err = errors.Join(err, l.Commit()); !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		}

		l.Close()
		mustClose(t, s)
	}
}

// etcd can delete a key and put it again in one revision. A count at an earlier revision must include that key,
// although its only stored event has version 1 and looks like a creation.
func TestPastCountAfterReplayedRewrite(t *testing.T) {
	s := mustOpen(t, "s", smallOptions(vfs.NewMem()))
	defer mustClose(t, s)

	key := []byte("a")
	created := func(at Revision) KeyValue { return KeyValue{Key: key, CreateRevision: at, ModRevision: at, Version: 1} }
	l, err := s.Load(Contents{Revision: 2, Versions: versions(created(2))}, Applied{Index: 1, Term: 1})
	must(t, err)
	defer l.Close()
	must(t, errors.Join(l.Replay(KeyValue{Key: key, ModRevision: 3}), l.Replay(created(3)), l.Commit()))

	count := &RangeRequest{Key: key, End: []byte{0}, CountOnly: true, Revision: 2}
	res, err := s.Read(t.Context(), Txn{Success: []Op{{Range: count}}})
	must(t, err)
	if n := res.Responses[0].Range.Count; n != 1 {
		t.Errorf("Count at revision 2 = %d, want 1", n)
	}
}
