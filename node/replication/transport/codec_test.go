package transport

import (
	"bytes"
	"encoding/hex"
	"errors"
	"os"
	"reflect"
	"strings"
	"testing"

	"raftsman.dev/node/raft"
)

// TestGoldenFrames pins the wire format of every kind of Raft message. The golden file has one line for each message
// that bodies returns.
func TestGoldenFrames(t *testing.T) {
	text, err := os.ReadFile("testdata/frames.hex")
	if err != nil {
		t.Fatal(err)
	}
	want := strings.Fields(string(text))

	for i, body := range bodies() {
		enc := newEncoder()
		if err := enc.add(raft.Message{Term: 3, FromIncarnation: 1, ToIncarnation: 2, Body: body}); err != nil {
			t.Fatal(err)
		}
		got := hex.EncodeToString(enc.buf.Bytes())
		if i >= len(want) {
			t.Errorf("%T frame = %s, which the golden file lacks; a new frame needs a new version", body, got)
		} else if got != want[i] {
			t.Errorf("%T frame = %s, want %s; a format change needs a new version", body, got, want[i])
		}
	}
}

// Unknown fields from a newer version are skipped. Fields that an older version does not send are zero, regardless of
// what the previous frame contained.
func TestFieldsOfOtherVersions(t *testing.T) {
	dec := newDecoder()
	for _, c := range []struct {
		name string
		body []byte
		want raft.Message
	}{
		{
			"more fields",
			// The bodies are msgpack: 0x90+n starts an array of n elements. The 99s are the unknown fields.
			[]byte{0x94, 3, 1, 2, 99, 0x93, 0x93, 7, 2, 99, 6, 0x91, 99}, // [3, 1, 2, 99] [[7, 2, 99], 6, [99]]
			raft.Message{
				Term:            3,
				FromIncarnation: 1,
				ToIncarnation:   2,
				Body:            raft.Append{Prev: raft.Position{Index: 7, Term: 2}, Commit: 6},
			},
		},
		{
			"fewer fields",
			[]byte{0x91, 3, 0x91, 0x91, 7}, // [3] [[7]]
			raft.Message{Term: 3, Body: raft.Append{Prev: raft.Position{Index: 7}}},
		},
	} {
		got, _, err := dec.message(frameAppend, c.body)
		if err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: decoded as %+v with error %v, want %+v", c.name, got, err, c.want)
		}
	}
}

// A repair reply is rejected if an entry's payload is corrupt or missing.
func TestDamagedRepairIsRefused(t *testing.T) {
	good := raft.Entry{Index: 8, Term: 3, Kind: raft.EntryCommand, Payload: []byte("put")}
	good.Seal()
	other := good
	other.Payload = []byte("pat")

	for _, e := range []raft.Entry{other, {Index: 8, Term: 3, Sum: good.Sum}} {
		enc := newEncoder()
		if err := enc.add(raft.Message{Body: raft.RepairReply{First: 1, Entries: []raft.Entry{e}}}); err != nil {
			t.Fatal(err)
		}
		kind, body, err := readFrame(bytes.NewReader(enc.buf.Bytes()))
		if err != nil {
			t.Fatal(err)
		}
		if m, _, err := newDecoder().message(kind, body); !errors.Is(err, ErrFrame) {
			t.Errorf("the damaged entry %+v is decoded as %+v with error %v, want %v", e, m, err, ErrFrame)
		}
	}
}

// Decoded entries alias the buffer into which their frame was read, instead of being copied again.
func TestLargeAppendIsCopiedOnce(t *testing.T) {
	a := raft.Append{Prev: raft.Position{Index: 7, Term: 2}, Commit: 6}
	for i := range 1000 {
		e := raft.Entry{
			Index:   raft.Index(8 + i),
			Term:    3,
			Kind:    raft.EntryCommand,
			Payload: bytes.Repeat([]byte{byte(i)}, 1000),
		}
		e.Seal()
		a.Entries = append(a.Entries, e)
	}

	enc, dec := newEncoder(), newDecoder()
	if err := enc.add(raft.Message{Body: a}); err != nil {
		t.Fatal(err)
	}

	frame := enc.buf.Bytes()
	kind, body, err := readFrame(bytes.NewReader(frame))
	if err != nil {
		t.Fatal(err)
	}

	var got raft.Message
	allocations := testing.AllocsPerRun(5, func() {
		if got, _, err = dec.message(kind, body); err != nil {
			t.Fatal(err)
		}
	})

	if n := len(got.Body.(raft.Append).Entries); n != len(a.Entries) {
		t.Errorf("%d entries decoded, want %d", n, len(a.Entries))
	}

	// Clearing the body shows whether the payloads alias it. Entry 1 was filled with ones.
	clear(body)
	if b := got.Body.(raft.Append).Entries[1].Payload[0]; b != 0 {
		t.Errorf("payload byte after clearing the frame body = %d, want 0: entries must alias the body", b)
	}
	if allocations > 50 {
		t.Errorf("decoding a frame of %d bytes took %v allocations, want at most 50", len(frame), allocations)
	}
}
