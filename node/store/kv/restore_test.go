package kv

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/hack/seeds"
	"raftsman.dev/node/disk/extsort"
	"raftsman.dev/node/store/auth"
)

// versions returns an iterator over all, for Contents.Versions.
func versions(all ...KeyValue) func(func(KeyValue, error) bool) {
	return func(yield func(KeyValue, error) bool) {
		for _, kv := range all {
			if !yield(kv, nil) {
				return
			}
		}
	}
}

// restore loads contents into a store and opens it to clients.
func restore(s *Store, c Contents) error {
	l, err := s.Load(c, Applied{Index: 1, Term: 1})
	if err != nil {
		return err
	}
	defer l.Close()
	return l.Finish(Completion{Auth: c.Auth, Leases: c.Leases, Open: true})
}

// contentsOf returns the contents of a store, and their versions as a list.
func contentsOf(t *testing.T, s *Store, sortBytes int) (Contents, []KeyValue) {
	t.Helper()
	v := s.View()
	defer mustClose(t, v)

	var all []KeyValue
	c := Contents{Revision: v.Revision(), Auth: s.Auth()}
	sorting := extsort.Resources{MemoryBytes: sortBytes}
	err := errors.Join(
		v.EachByRevision(v.Current, sorting, t.Context().Err, func(kv KeyValue) error {
			all = append(all, kv.Clone())
			return nil
		}),
		v.Leases(func(l Lease) bool { l.Granted = 0; c.Leases = append(c.Leases, l); return true }),
	)
	if err != nil {
		t.Fatal(err)
	}

	c.Versions = versions(all...)
	return c, all
}

// current returns the versions that View.EachByRevision must yield, by revision and key: the live keys, and the
// deletions of the newest revision, at which a watcher may still start.
func (m *model) current() (all []KeyValue) {
	for _, kv := range m.states[m.revision] {
		all = append(all, kv)
	}

	for _, e := range m.events {
		if e.Deletion() && e.KV.ModRevision == m.revision {
			all = append(all, e.KV)
		}
	}

	slices.SortFunc(all, func(a, b KeyValue) int {
		return cmp.Or(cmp.Compare(a.ModRevision, b.ModRevision), bytes.Compare(a.Key, b.Key))
	})
	return all
}

// After random commands, EachByRevision matches the reference model for any amount of sort memory. A store that is
// restored from these versions has the same versions, which stay readable after further writes and GC.
func TestRestore(t *testing.T) { onEachEngine(t, testRestore) }

func testRestore(t *testing.T, g testEngine) {
	for _, seed := range seeds.Of(t, 6) {
		p := &modelTest{
			t:      t,
			seed:   seed,
			gen:    newGenerator(seed),
			engine: g,
			model:  newModel(),
		}

		p.store = p.open(fmt.Sprint("s", seed))
		for round := range 10 {
			p.extend(1 + p.gen.rng.IntN(60))
			p.catchUp(p.store)
			c, all := contentsOf(t, p.store, []int{1, 300, 1 << 20}[round%3])
			if got, want := showKVs(all), showKVs(p.model.current()); got != want {
				p.fatalf("current versions\n have %s\n want %s", got, want)
			}

			restored := p.open(fmt.Sprint("r", seed, "-", round))
			if err := restore(restored, c); err != nil {
				p.fatalf("restore: %v", err)
			}

			again, allAgain := contentsOf(t, restored, 1<<20)
			if got, want := showKVs(allAgain), showKVs(all); got != want {
				p.fatalf("restored versions\n have %s\n want %s", got, want)
			}
			if !slices.Equal(again.Leases, c.Leases) {
				p.fatalf("restored leases = %v, want %v", again.Leases, c.Leases)
			}
			if restored.Compacted() != c.Revision {
				p.fatalf("Compacted after the restore = %d, want %d", restored.Compacted(), c.Revision)
			}

			p.checkPastAfterWrites(restored, c.Revision)
			mustClose(t, restored)
		}

		mustClose(t, p.store)
	}
}

// checkPastAfterWrites deletes all keys of a restored store and purges its history. The restored revision must stay
// readable.
func (p *modelTest) checkPastAfterWrites(s *Store, restored Revision) {
	p.t.Helper()
	remove := Command{
		ID:  CommandID{Origin: 1, Incarnation: 1, Seq: 1},
		Txn: Txn{Success: []Op{{Delete: &DeleteRequest{Key: []byte{0}, End: []byte{0}}}}},
	}
	mustApply(p.t, s, []Entry{{Index: 2, Term: 1, Command: remove.AppendTo(nil)}})

	for more, err := true, error(nil); more; {
		if more, err = s.GC(10); err != nil {
			p.fatalf("GC: %v", err)
		}
	}

	past := readAllKeys()
	past.Success[0].Range.Revision = restored
	got, err := s.Read(p.t.Context(), past)
	want, _ := p.model.read(readAllKeys())
	if err != nil || showKVs(got.Responses[0].Range.KVs) != showKVs(want.Responses[0].Range.KVs) {
		p.fatalf("read at the restored revision = %s, %v; want the keys of %s", show(&got), err, show(&want))
	}
}

// A restore keeps all events of the newest revision even if they exceed one batch, and the result is durable.
func TestRestoreOfManyBatches(t *testing.T) {
	// The values have 256 KiB each, and fill three batches. Half of the keys are at revision 2, and half at revision 3.
	const keys = 3 * maxBatchBytes >> 18
	var all []KeyValue
	for i := range keys {
		key := fmt.Appendf(nil, "%03d%s", i, strings.Repeat("k", 8000)) // four events fill a block
		revision := Revision(2 + i/(keys/2))
		all = append(all, KeyValue{
			Key:            key,
			Value:          make([]byte, 1<<18),
			CreateRevision: 2,
			ModRevision:    revision,
			Version:        1,
		})
	}

	fs := vfs.NewMem()
	s := mustOpen(t, "s", Options{FS: fs})
	if err := restore(s, Contents{Revision: 3, Auth: auth.New(), Versions: versions(all...)}); err != nil {
		t.Fatal(err)
	}

	mustClose(t, s)
	s = mustOpen(t, "s", Options{FS: fs})
	defer mustClose(t, s)

	v, events := s.View(), 0
	defer mustClose(t, v)

	must(t, v.BareEvents(3, func(Event) bool {
		events++
		return true
	}))
	if events != keys/2 {
		t.Errorf("revision 3 has %d events, want %d", events, keys/2)
	}
	if !s.OpenToClients() {
		t.Error("OpenToClients = false, want true")
	}
}

// Load writes each value only once, not a second time in the history, so a restored store is no larger than its
// compacted source.
func TestLoadWritesValuesOnce(t *testing.T) {
	const keys, valueBytes = 100, 400
	var all []KeyValue
	for i := range Revision(keys) {
		all = append(all, KeyValue{
			Key:            fmt.Append(nil, i),
			Value:          make([]byte, valueBytes),
			CreateRevision: 2 + i,
			ModRevision:    2 + i,
			Version:        1,
		})
	}

	for name, threshold := range map[string]int{"inline values": valueBytes + 1, "separate values": valueBytes} {
		t.Run(name, func(t *testing.T) {
			options := smallOptions(vfs.NewMem())
			options.ValueSeparationThreshold = threshold
			s := mustOpen(t, "s", options)
			defer mustClose(t, s)

			must(t, restore(s, Contents{Revision: keys + 1, Auth: auth.New(), Versions: versions(all...)}))
			if used, want := s.UsedBytes(), int64(keys*valueBytes*5/4); used > want {
				t.Errorf("UsedBytes = %d, want at most %d", used, want)
			}
		})
	}
}

func TestRestoreRejectsInvalidContents(t *testing.T) {
	version := func(key string, create, mod Revision, lease int64) KeyValue {
		return KeyValue{
			Key:            []byte(key),
			CreateRevision: create,
			ModRevision:    mod,
			Version:        1,
			Lease:          lease,
		}
	}

	for name, all := range map[string][]KeyValue{
		"no key":                  {version("", 2, 2, 0)},
		"a future revision":       {version("a", 2, 10, 0)},
		"descending revisions":    {version("a", 3, 3, 0), version("b", 2, 2, 0)},
		"created after modified":  {version("a", 3, 2, 0)},
		"a missing lease":         {version("a", 2, 2, 7)},
		"a key with two versions": {version("a", 2, 2, 0), version("b", 2, 2, 0), version("a", 2, 3, 0)},
	} {
		s := mustOpen(t, "s", smallOptions(vfs.NewMem()))
		err := restore(s, Contents{Revision: 9, Auth: auth.New(), Versions: versions(all...)})
		if !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: got %v, want ErrMalformed", name, err)
		}
		mustClose(t, s)
	}

	s := filledStore(t, smallOptions(vfs.NewMem()), 1, 1)
	defer mustClose(t, s)

	if err := restore(s, Contents{Revision: 9, Auth: auth.New(), Versions: versions()}); err == nil {
		t.Error("restore into a store with data succeeded, want an error")
	}
}
