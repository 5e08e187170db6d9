package transport

import (
	"bytes"
	"testing"

	"raftsman.dev/node/raft"
)

// TestLargeAppendIsCopiedOnce: entries stay in the buffer into which their frame is read.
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
	clear(body)
	if got.Body.(raft.Append).Entries[1].Payload[0] != 0 {
		t.Error("the entries are copies of the body")
	}
	if allocations > 50 {
		t.Errorf("decoding a frame of %d bytes took %v allocations: it is copied repeatedly", len(frame), allocations)
	}
}
