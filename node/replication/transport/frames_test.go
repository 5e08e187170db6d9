package transport

import (
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"raftsman.dev/node/raft"
)

// TestGoldenFrames pins the frame of every kind of Raft message. The file has a line for each of bodies.
func TestGoldenFrames(t *testing.T) {
	text, err := os.ReadFile("testdata/frames.hex")
	if err != nil {
		t.Fatal(err)
	}
	want := strings.Fields(string(text))

	for i, body := range bodies() {
		enc := newEncoder()
		if err := enc.add(raft.Message{Term: 3, FromBoot: 1, ToBoot: 2, Body: body}); err != nil {
			t.Fatal(err)
		}
		if got := hex.EncodeToString(enc.buf.Bytes()); i >= len(want) || got != want[i] {
			t.Errorf("the frame of %T is new or has changed, and this needs a new version: %s", body, got)
		}
	}
}
