package kv

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"math/rand/v2"
	"reflect"
	"runtime"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/mvcc"
	"raftsman.dev/node/version"
)

// TestGoldenState pins the exported state of a small store, including its state hash.
func TestGoldenState(t *testing.T) { onEachEngine(t, testGoldenState) }

func testGoldenState(t *testing.T, g testEngine) {
	s := mustOpen(t, "s", g.options("s"))
	defer mustClose(t, s)

	// The log has three puts, a deletion, the command that opens the store to clients, and a membership.
	open := Command{ID: CommandID{Origin: 2, Incarnation: 1, Seq: 1}, Open: true}
	del := Command{
		ID:    CommandID{Origin: 1, Incarnation: 1, Seq: 4},
		Floor: 2,
		Txn:   Txn{Success: []Op{{Delete: &DeleteRequest{Key: []byte("b")}}}},
	}

	entries := append(puts(1, 3, letter, "v"), Entry{Index: 4, Term: 1, Command: del.AppendTo(nil)}, Entry{
		Index:   5,
		Term:    2,
		Command: open.AppendTo(nil),
	})

	if _, err := s.Apply(entries, 5, []byte("members")); err != nil {
		t.Fatal(err)
	}

	var state []byte
	v := s.View()
	defer mustClose(t, v)

	if err := v.Export(func(chunk []byte) error { state = append(state, chunk...); return nil }); err != nil {
		t.Fatal(err)
	}

	// The rows are length-prefixed, in key order: the cluster version (V), the history block (h), the versions (k), the
	// applied row (ma), two deduplication windows (n) and the region (s). The package doc has their formats.
	const want = "01560102" + "0d6800000000000000050000000024" +
		"020162000502020100760101630005030301007601016400050404010076010162020200" +
		"0c6b620001fffffffffffffffa00" + "0c6b620001fffffffffffffffd050202010076" +
		"0c6b630001fffffffffffffffc050303010076" + "0c6b640001fffffffffffffffb050404010076" +
		"026d6122020005020505000000000000c602fb9a3bbf6608325c0120487d356d656d62657273" +
		"096e00000000000000010a01031800000000000000" +
		"096e00000000000000020a01000200000000000000" + "017303020105"
	if got := hex.EncodeToString(state); got != want {
		t.Errorf("exported state = %s, want %s (the format must not change)", got, want)
	}
}

func TestCommandsRoundTrip(t *testing.T) {
	g := newGenerator(1)
	g.now = 40
	commands := []Command{sample()}
	for range 3000 {
		commands = append(commands, g.command())
	}

	for _, c := range commands {
		if err := c.Check(); err != nil {
			t.Fatalf("Check of %+v: error = %v, want nil", c, err)
		}

		b := c.AppendTo([]byte("before"))
		got, err := command.Decode(b[len("before"):])
		if err != nil {
			t.Fatalf("decode %+v: %v", c, err)
		}
		if again := got.AppendTo([]byte("before")); !bytes.Equal(again, b) {
			t.Fatalf("Decode = %+v, want %+v", got, c)
		}
		if id := command.IDOf(b[len("before"):]); id != c.ID {
			t.Fatalf("IDOf = %+v, want %+v", id, c.ID)
		}
	}
}

// Decoders do not allocate memory for a length or count that exceeds the size of their input.
func TestDecodersAllocateWithTheirInput(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 3))
	c := sample()
	complete := c.AppendTo(nil)
	for i := range 4000 {
		// Truncate a valid command, and end it with random varints, which the decoders may take for lengths.
		b := bytes.Clone(complete[:1+rng.IntN(len(complete))])
		for range 1 + rng.IntN(3) {
			b = append(b[:rng.IntN(len(b)+1)], binary.AppendUvarint(nil, rng.Uint64()>>rng.IntN(64))...)
		}
		// Half of the inputs get a supported version, so that the decoder reads past the first byte.
		if len(b) > 0 && i%2 == 0 {
			b[0] = byte(version.First)
		}
		if n := allocated(func() { decodeAll(b) }); n > 64<<10 {
			t.Fatalf("decoding %x allocated %d bytes, want at most 64 KiB", b, n)
		}
	}
}

func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// decodeAll passes b to the decoders of commands and rows, and ignores the results.
func decodeAll(b []byte) {
	_, _ = command.Decode(b)
	_, _ = decodeMeta(b, version.Supported())
	_ = mvcc.EachEvent(b, func(Event) bool { return true })
	_, _ = decodeWindow(b)
	_ = mvcc.CheckRow(mvcc.VersionRow(nil, []byte("a"), 2), b)
	// The key of a window row has 9 bytes.
	_, _, _ = decodeWindowRow(b[:min(len(b), 9)], b[min(len(b), 9):])
}

func FuzzDecodeCommand(f *testing.F) {
	for _, e := range authEntries() {
		f.Add(e.Command)
	}

	g := newGenerator(2)
	for range 20 {
		c := g.command()
		f.Add(c.AppendTo(nil))
	}

	all := sample()
	f.Add(all.AppendTo(nil))

	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := command.Decode(b)
		id := command.IDOf(b)
		if err != nil {
			if !errors.Is(err, ErrMalformed) {
				t.Fatalf("Decode: error = %v, want ErrMalformed", err)
			}
			return
		}

		if id != c.ID {
			t.Fatalf("IDOf = %+v, want %+v", id, c.ID)
		}
		if err := c.Check(); err != nil {
			t.Fatalf("Check of a decoded command: error = %v, want nil", err)
		}

		again, err := command.Decode(c.AppendTo(nil))
		if err != nil || !reflect.DeepEqual(again, c) {
			t.Fatalf("round trip = %+v, %v; want %+v", again, err, c)
		}
	})
}

// Any row that can be decoded survives another round trip unchanged.
func FuzzDecodeRows(f *testing.F) {
	m := meta{
		version: version.First,
		Applied: Applied{
			Index:       300,
			Term:        2,
			ConfigIndex: 5,
			Membership:  []byte("abc"),
			StateHash:   0x01020304,
		},
		State:         mvcc.State{Revision: 77, Compacted: 9},
		openToClients: true,
	}

	w := window{incarnation: 3, floor: 65, bits: []uint64{2, 1 << 63}}
	f.Add(m.append(nil))
	f.Add(w.appendTo(nil))
	f.Add(append(rowWindow(1), w.appendTo(nil)...))

	f.Fuzz(func(t *testing.T, b []byte) {
		decodeAll(b)
		if m, err := decodeMeta(b, version.Supported()); err == nil {
			again, err := decodeMeta(m.append(nil), version.Supported())
			if err != nil || !reflect.DeepEqual(again, m) {
				t.Fatalf("round trip of the applied row = %+v, %v; want %+v", again, err, m)
			}
		}

		if w, err := decodeWindow(b); err == nil {
			if again, err := decodeWindow(w.appendTo(nil)); err != nil || !reflect.DeepEqual(again, w) {
				t.Fatalf("round trip of a window = %+v, %v; want %+v", again, err, w)
			}
		}
	})
}

// No snapshot chunk makes an import panic.
func FuzzImport(f *testing.F) {
	w := window{incarnation: 3, floor: 65, bits: []uint64{2}}
	m := newMeta()
	m.Index = 9
	var chunk []byte
	for _, row := range [][2][]byte{
		{rowVersion(), {byte(version.First)}},
		{rowApplied(), m.append(nil)},
		{
			mvcc.VersionRow(nil, []byte("a"), 2),
			mvcc.AppendVersion(nil, &KeyValue{CreateRevision: 2, ModRevision: 2, Version: 1, Value: []byte("v")}),
		},
		{rowWindow(5), w.appendTo(nil)},
	} {
		chunk = codec.AppendBytes(codec.AppendBytes(chunk, row[0]), row[1])
	}

	f.Add(chunk)
	s := mustOpen(f, "s", smallOptions(vfs.NewMem()))
	f.Cleanup(func() { mustClose(f, s) })

	f.Fuzz(func(t *testing.T, b []byte) {
		in, err := s.BeginImport()
		if err != nil {
			t.Fatal(err)
		}
		if err := in.Add(b); err == nil {
			_, _ = in.Finish()
		}
		if err := in.Discard(); err != nil {
			t.Fatal(err)
		}
	})
}

// TestGoldenForms pins the encoding of all rows, which must not change.
func TestGoldenForms(t *testing.T) {
	m := meta{
		version: version.First,
		Applied: Applied{
			Index:       300,
			Term:        2,
			ConfigIndex: 5,
			Membership:  []byte("abc"),
			StateHash:   0x01020304,
		},
		State:         mvcc.State{Revision: 77, Compacted: 9},
		openToClients: true,
	}

	// The "raised" row is from a store whose revision was raised by a restore, so that its older leases are
	// non-renewable.
	raised := m
	raised.renewableFrom = 300

	w := window{incarnation: 3, floor: 65, bits: []uint64{2, 1 << 63}}
	for name, form := range map[string]struct {
		bytes []byte
		want  string
	}{
		"applied row":      {m.append(nil), "0200ac0202054d0a01000000000000000000000000000104030201616263"},
		"raised row":       {raised.append(nil), "0200ac0202054d0a010000000000000000000000000005ac0204030201616263"},
		"lease's key":      {rowLease(nil, -2), "6cfffffffffffffffe"},
		"lease":            {appendLease(nil, &Lease{ID: -2, TTL: 60, RemainingTTL: 7, Granted: 300}), "780eac02"},
		"window row's key": {rowWindow(258), "6e0000000000000102"},
		"window row":       {w.appendTo(nil), "034102000000000000000000000000000080"},
		"origin row":       {(&Origin{300, 9, []uint64{7, 8}}).append(rowOrigin()), "6d6fac02090708"},
		"version row":      {append(rowVersion(), byte(version.First)), "5602"},
	} {
		if got := hex.EncodeToString(form.bytes); got != form.want {
			t.Errorf("%s is encoded as %s, want %s (the format must not change)", name, got, form.want)
		}
	}
}

// sample returns a command with many operations.
func sample() Command {
	g := newGenerator(1)
	g.now = 40
	return Command{Txn: Txn{Compares: []Compare{g.compare()}, Success: g.rewrite(), Failure: g.rewrite()}}
}
