package kv

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// separatedRows returns the rows of separated values in a view, and those that other rows and events refer to.
func separatedRows(t testing.TB, v *View) (present, referenced map[string]bool) {
	t.Helper()
	present, referenced = map[string]bool{}, map[string]bool{}

	refer := func(kv KeyValue) {
		if kv.separated {
			referenced[string(rowValue(nil, kv.ModRevision, kv.Key))] = true
		}
	}

	must(t, v.rows(nil, func(key, value []byte) error {
		switch key[0] {
		case prefixValue:
			present[string(key)] = true
		case prefixKey, prefixKept:
			kv, err := decodeStored(key[1:], value)
			refer(kv)
			return err
		case prefixHistory:
			return EachEvent(value, func(e Event) bool {
				refer(e.KV)
				refer(KeyValue{Key: e.KV.Key, ModRevision: e.PrevRevision, separated: e.prevSeparated})
				return true
			})
		}
		return nil
	}))

	return present, referenced
}

// compareSeparated checks that every separated value is referred to and that every needed reference has a value.
func (p *modelTest) compareSeparated(s *Store) {
	p.t.Helper()
	v := s.View()
	defer mustClose(p.t, v)

	present, referenced := separatedRows(p.t, v)
	replaced := map[string]bool{} // no read needs these values
	must(p.t, eachEvent(v.snap, 0, func(e Event) error {
		if e.KV.ModRevision <= min(v.meta.compacted, v.meta.purged+1) {
			replaced[string(rowValue(nil, e.PrevRevision, e.KV.Key))] = true
		}
		return nil
	}))

	for row := range referenced {
		if !present[row] && !replaced[row] {
			p.fatalf("value %q is not there", row)
		}
	}

	for row := range present {
		if !referenced[row] {
			p.fatalf("nothing refers to value %q", row)
		}
	}
}

func value(c string) string { return strings.Repeat(c, 600) }

func (w *entryBuilder) put(key, value string) Entry {
	return w.entry(Op{Put: &PutRequest{Key: []byte(key), Value: []byte(value)}})
}

func (w *entryBuilder) compact(revision Revision) Entry {
	return w.command(Command{Compact: &Compaction{Revision: revision}})
}

// TestValueSeparation: large values are stored once, in rows of their own, for as long as a read can see them.
func TestValueSeparation(t *testing.T) {
	onEachEngine(t, func(t *testing.T, g testEngine) {
		w, o := &entryBuilder{}, g.options("s")
		o.ValueSeparationThreshold = 0 // the default
		s := mustOpen(t, "s", o)
		defer mustClose(t, s)

		apart := func(want ...string) {
			t.Helper()
			v := s.View()
			defer mustClose(t, v)

			var got []string
			must(t, v.rows(nil, func(key, value []byte) error {
				if key[0] == prefixValue {
					got = append(got, fmt.Sprintf("%d %s=%s", key[8], key[9:], value[:1]))
				} else if len(value) >= 600 {
					t.Errorf("row %q has %d bytes", key, len(value))
				}
				return nil
			}))
			if !slices.Equal(got, want) {
				t.Fatalf("apart are %q, want %q", got, want)
			}
		}

		mustApply(t, s, []Entry{
			w.put("a", "small"), w.put("a", value("1")), w.put("b", value("2")), w.put("a", value("3")),
		})
		mustApply(t, s, []Entry{w.put("b", "small")})
		apart("3 a=1", "4 b=2", "5 a=3")
		mustApply(t, s, []Entry{w.compact(6)})

		for more := true; more; {
			var err error
			if more, err = s.GC(1); err != nil {
				t.Fatal(err)
			}
		}

		apart("5 a=3") // also if the event that replaced the value of b is at the compacted revision
		mustApply(t, s, []Entry{w.put("c", "small"), w.compact(7)})
		if _, err := s.GC(100); err != nil {
			t.Fatal(err)
		}

		apart("5 a=3")
	})
}

// TestMissingValueIsCorruption: every kind of read reports a missing separated value as corruption.
func TestMissingValueIsCorruption(t *testing.T) {
	onEachEngine(t, func(t *testing.T, g testEngine) {
		w, s := &entryBuilder{}, mustOpen(t, "s", g.options("s"))
		defer mustClose(t, s)

		mustApply(t, s, []Entry{w.put("a", value("1")), w.put("b", value("2"))})
		rows := s.gen.db.NewBatch(0)
		must(t, errors.Join(rows.Delete(rowValue(nil, 2, []byte("a"))), rows.Commit(), rows.Close()))
		v := s.View()
		defer mustClose(t, v)

		_, one := s.Read(t.Context(), get("a"))
		_, all := s.Read(t.Context(), everything())
		_, _, hash := s.Hash()
		for how, err := range map[string]error{
			"a key":   one,
			"a range": all,
			"events":  v.Events(0, func(Event) bool { return true }),
			"hash":    hash,
		} {
			if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), `"a" of revision 2`) {
				t.Errorf("%s: %v", how, err)
			}
		}

		keys := Txn{Success: []Op{{Range: &RangeRequest{Key: []byte{0}, End: []byte{0}, KeysOnly: true}}}}
		if res, err := s.Read(t.Context(), keys); err != nil || len(res.Responses[0].Range.KVs) != 2 {
			t.Errorf("keys alone: %v %v", res, err)
		}
	})
}

// BenchmarkRangeSeparatedValues reads a range with and without separated values.
func BenchmarkRangeSeparatedValues(b *testing.B) {
	for _, apart := range []int{1 << 20, 512} {
		b.Run(fmt.Sprint("from=", apart), func(b *testing.B) {
			s := filled(b, Options{FS: vfs.NewMem(), ValueSeparationThreshold: apart}, 10_000, 1000)
			defer mustClose(b, s)
			must(b, s.Flush())
			for b.Loop() {
				if _, err := s.Read(b.Context(), everything()); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
