package kv

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/disk/extsort"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine/memory"
	"raftsman.dev/node/store/engine/valuefile"
	"raftsman.dev/node/store/mvcc"
	"raftsman.dev/node/version"
)

// A large value is "separated": it is compressed and stored in a row of its own, to which the key's version refers.

// separatedText returns c repeated to a size at which a value is separated by default.
func separatedText(c string) string { return strings.Repeat(c, 600) }

// A large value is stored once, compressed, in a separate row, and only for as long as a read can see it.
func TestValueSeparation(t *testing.T) {
	onEachEngine(t, func(t *testing.T, g testEngine) {
		w, o := &entryBuilder{}, g.options("s")
		o.ValueSeparationThreshold = 0 // the default
		s := mustOpen(t, "s", o)
		defer mustClose(t, s)

		// Each value row is written as "revision key=first letter of the value".
		wantValueRows := func(want ...string) {
			t.Helper()
			v := s.View()
			defer mustClose(t, v)

			var got []string
			must(t, v.rows(nil, func(key, value []byte) error {
				if key[0] == mvcc.KindValue {
					raw, _ := command.DecompressValue(nil, value, 600)
					// The key of a value row is its kind, an 8-byte revision, and the user's key.
					got = append(got, fmt.Sprintf("%d %s=%.1s", key[8], key[9:], raw))
				}
				if len(value) >= 600 {
					t.Errorf("row %q has %d bytes, want less than the uncompressed 600", key, len(value))
				}
				return nil
			}))
			if !slices.Equal(got, want) {
				t.Fatalf("value rows = %q, want %q", got, want)
			}
		}

		// Write revisions 2 to 6. Three of the values are large.
		mustApply(t, s, []Entry{
			w.put("a", "small"),
			w.put("a", separatedText("1")),
			w.put("b", separatedText("2")),
			w.put("a", separatedText("3")),
		})
		mustApply(t, s, []Entry{w.put("b", "small")})
		wantValueRows("3 a=1", "4 b=2", "5 a=3")
		mustApply(t, s, []Entry{w.compact(6)})

		for more := true; more; {
			var err error
			if more, err = s.GC(1); err != nil {
				t.Fatal(err)
			}
		}

		wantValueRows("5 a=3") // b's value is gone, although it was replaced at the compacted revision itself
		// The current value of a survives later compactions too.
		mustApply(t, s, []Entry{w.put("c", "small"), w.compact(7)})
		if _, err := s.GC(100); err != nil {
			t.Fatal(err)
		}

		wantValueRows("5 a=3")
	})
}

// Every kind of read that needs a separated value reports it as corruption if the value is missing.
func TestMissingValueIsCorruption(t *testing.T) {
	onEachEngine(t, func(t *testing.T, g testEngine) {
		w, s := &entryBuilder{}, mustOpen(t, "s", g.options("s"))
		defer mustClose(t, s)

		mustApply(t, s, []Entry{w.put("a", separatedText("1")), w.put("b", separatedText("2"))})
		// Remove the value row of a, which was written at revision 2, behind the store's back. adopt reloads the state.
		rows := s.gen.db.NewBatch(0)
		must(t, errors.Join(rows.Delete(mvcc.ValueRow(nil, 2, []byte("a"))), rows.Commit(), rows.Close()))
		must(t, errors.Join(s.adopt(s.gen), s.Reclaim(t.Context())))
		v := s.View()
		defer mustClose(t, v)

		_, one := s.Read(t.Context(), get("a"))
		_, all := s.Read(t.Context(), readAllKeys())
		_, _, hash := s.Hash(t.Context())
		backup := v.EachByRevision(v.Current, extsort.Resources{}, t.Context().Err, func(KeyValue) error { return nil })
		for how, err := range map[string]error{
			"a key":   one,
			"a range": all,
			"events":  v.StoredEvents(0, func(Event) bool { return true }),
			"hash":    hash,
			"backup":  backup,
		} {
			if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), `"a" of revision 2`) {
				t.Errorf("%s: got %v, want ErrCorrupt with the key and its revision", how, err)
			}
		}

		if _, err := s.HashKeys(t.Context(), 0, Budget{}); err != nil {
			t.Errorf("HashKeys: got %v, want no error, because it does not read separated values", err)
		}

		keys := Txn{Success: []Op{{Range: &RangeRequest{Key: []byte{0}, End: []byte{0}, KeysOnly: true}}}}
		if res, err := s.Read(t.Context(), keys); err != nil || len(res.Responses[0].Range.KVs) != 2 {
			t.Errorf("keys-only read = %v, %v; want both keys", res, err)
		}
	})
}

// A value row that does not match its version's size or checksum is never returned.
func TestWrongValueIsCorruption(t *testing.T) {
	w, s := &entryBuilder{}, mustOpen(t, "s", memoryOptions(memory.New()))
	defer mustClose(t, s)
	mustApply(t, s, []Entry{w.put("a", separatedText("1"))})

	for name, row := range map[string][]byte{
		"another value":  command.CompressValue([]byte(separatedText("2"))),
		"a larger value": command.CompressValue([]byte(separatedText("11"))),
		"no block":       []byte("\xff"),
	} {
		rows := s.gen.db.NewBatch(0)
		must(t, errors.Join(rows.Set(mvcc.ValueRow(nil, 2, []byte("a")), row), rows.Commit(), rows.Close()))
		must(t, s.adopt(s.gen))
		if _, err := s.Read(t.Context(), get("a")); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: got %v, want ErrCorrupt", name, err)
		}
	}
}

// A value is compressed in the log if that saves space, unless the compression ratio would exceed 16. In every case the
// store returns the original value.
func TestCompressedCommands(t *testing.T) {
	random := noise(4000)
	for name, test := range map[string]struct {
		value      []byte
		compressed bool
	}{
		"compressible": {bytes.Repeat(random[:1000], 4), true},
		"random":       {random, false},
		"small":        {bytes.Repeat(random[:100], 4), false},
		"zeros":        {make([]byte, 4000), false},
	} {
		c := commandOf(Op{Txn: &Txn{Success: []Op{{Put: &PutRequest{Key: []byte("a"), Value: test.value}}}}})
		c.ID = CommandID{Origin: 1, Incarnation: 1, Seq: 1}
		c.Compress()
		encoded := c.AppendTo(nil)
		if got := len(encoded) < len(test.value); got != test.compressed {
			t.Errorf("%s: a value of %d bytes gives a command of %d, want compression: %v",
				name, len(test.value), len(encoded), test.compressed)
		}

		s := mustOpen(t, "s", memoryOptions(memory.New()))
		mustApply(t, s, []Entry{{Index: 1, Term: 1, Command: encoded}})
		res, err := s.Read(t.Context(), get("a"))
		if err != nil || !bytes.Equal(res.Responses[0].Range.KVs[0].Value, test.value) {
			t.Errorf("%s: the read did not return the original value (error %v)", name, err)
		}
		mustClose(t, s)
	}
}

// The batch reuses the memory of decompressed values, so neither a response nor the range cache may refer to it.
func TestDecompressedValuesAreNotRetained(t *testing.T) {
	// The first value stays in its version row, and the second is separated.
	sizes := []int{600, 2000}
	o := memoryOptions(memory.New())
	o.ValueSeparationThreshold = sizes[1]
	w, s := &entryBuilder{}, mustOpen(t, "s", o)
	defer mustClose(t, s)

	valueOf := func(round, size int) []byte { return bytes.Repeat(noise(size/4 + round)[round:], 4) }
	all := &RangeRequest{Key: numbered(0), End: numbered(len(sizes))}

	var responses []*RangeResult
	for round := range 5 {
		var c Command
		for i, size := range sizes {
			c.Txn.Success = append(c.Txn.Success, Op{Put: &PutRequest{Key: numbered(i), Value: valueOf(round, size)}})
		}
		c.Txn.Success = append(c.Txn.Success, Op{Range: all})
		c.Compress()

		results, err := s.Apply([]Entry{w.command(c)}, 0, nil)
		must(t, err)
		read, err := s.Read(t.Context(), Txn{Success: []Op{{Range: all}}})
		must(t, err)
		responses = append(responses, results[0].Responses[len(sizes)].Range, read.Responses[0].Range)
	}

	for n, response := range responses {
		for i, size := range sizes {
			if !bytes.Equal(response.KVs[i].Value, valueOf(n/2, size)) {
				t.Errorf("response %d: a later batch has changed the value of %d bytes", n, size)
			}
		}
	}
}

// A value that compresses extremely well still takes a sixteenth of its size in the store.
func TestStoredValuesExpandLittle(t *testing.T) {
	for _, size := range []int{command.LargeValueBytes, 4001, 1 << 20} {
		w, s := &entryBuilder{}, mustOpen(t, "s", memoryOptions(memory.New()))
		value := strings.Repeat("ab", size)[:size]
		mustApply(t, s, []Entry{w.put("a", value)})

		least := int64(size / 16)
		if used := s.UsedBytes(); used < least || used > least+200 {
			t.Errorf("UsedBytes for a value of %d bytes = %d, want %d to %d", size, used, least, least+200)
		}
		res, err := s.Read(t.Context(), get("a"))
		if err != nil || string(res.Responses[0].Range.KVs[0].Value) != value {
			t.Errorf("the read did not return the original value of %d bytes (error %v)", size, err)
		}
		mustClose(t, s)
	}
}

// BenchmarkRangeSeparatedValues reads a range with and without separated values.
func BenchmarkRangeSeparatedValues(b *testing.B) {
	for _, threshold := range []int{1 << 20, 512} {
		b.Run(fmt.Sprint("from=", threshold), func(b *testing.B) {
			s := filledStore(b, Options{FS: vfs.NewMem(), ValueSeparationThreshold: threshold}, 10_000, 1000)
			defer mustClose(b, s)
			must(b, s.Flush())
			for b.Loop() {
				if _, err := s.Read(b.Context(), readAllKeys()); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// Release 0.3 cannot read value files, so neither a write nor a snapshot may create one while a rollback is possible.
// Afterwards, the values that were written before stay readable.
func TestValueFilesBeginWithTheirVersion(t *testing.T) {
	fs := vfs.NewMem()
	options := smallOptions(fs)
	options.valueFilesFrom = 0 // the default
	w := &entryBuilder{}
	source, receiver := mustOpen(t, "source", options), mustOpen(t, "receiver", options)
	defer mustClose(t, source)
	defer mustClose(t, receiver)

	for _, step := range []struct {
		version   version.Version
		wantFiles int
	}{{version.ValueFiles - 1, 0}, {version.ValueFiles, 1}} {
		mustApply(t, source, []Entry{w.command(raiseTo(step.version, version.Highest))})
		put := putCommand(step.version.String(), separatedText("1"))
		put.Version = step.version
		mustApply(t, source, []Entry{w.command(put)})
		sendSnapshot(t, source, receiver)

		for _, s := range []*Store{source, receiver} {
			numbers, err := valuefile.Numbers(fs, fmt.Sprintf("%s/gen-%016x", s.dir, s.gen.number))
			if err != nil || len(numbers) != step.wantFiles {
				t.Errorf("version %v: the %s has %d value files, want %d; error: %v",
					step.version, s.dir, len(numbers), step.wantFiles, err)
			}
		}
		if got, want := hashOf(t, receiver), hashOf(t, source); got != want {
			t.Errorf("version %v: the receiver has the state %s, want %s", step.version, got, want)
		}
	}
}

// Value rows must sort after all other rows, because the engine reads the value files only for bounds beyond them.
func TestValuesAreTheLastRows(t *testing.T) {
	onEachEngine(t, func(t *testing.T, g testEngine) {
		s := mustOpen(t, "s", g.options("s"))
		defer mustClose(t, s)
		mustApply(t, s, []Entry{new(entryBuilder).put("a", separatedText("1"))})

		v := s.View()
		defer mustClose(t, v)

		var kinds []byte
		must(t, v.rows(nil, func(key, _ []byte) error {
			kinds = append(kinds, key[0])
			return nil
		}))
		// prefixWindow is one of the other kinds of row, and shows that the store has written more than values.
		if !slices.Contains(kinds, prefixWindow) || slices.Max(kinds) > mvcc.KindValue {
			t.Errorf("row kinds = %q, want %q among them and none after %q", kinds, prefixWindow, mvcc.KindValue)
		}
	})
}
