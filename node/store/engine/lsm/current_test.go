package lsm

import (
	"bytes"
	"encoding/hex"
	"errors"
	"testing"

	"raftsman.dev/node/store/engine"
)

// TestGoldenCurrent pins the format of the file "current", which must not change.
func TestGoldenCurrent(t *testing.T) {
	const want = "67656e2d303030303030303030303030303130322037386237626164630a"
	if got := hex.EncodeToString(encodeCurrent(258)); got != want {
		t.Errorf("encodeCurrent(258) = %s, want %s (the format must not change)", got, want)
	}
}

// decodeCurrent accepts only the exact output of encodeCurrent, and reports everything else as corruption.
func FuzzDecodeCurrent(f *testing.F) {
	f.Add(encodeCurrent(9))
	f.Add([]byte("gen-"))
	f.Fuzz(func(t *testing.T, b []byte) {
		n, err := decodeCurrent(b)
		if err == nil && !bytes.Equal(encodeCurrent(n), b) {
			t.Fatalf("decodeCurrent(%q) = %d, want an error because that number is encoded differently", b, n)
		}
		if err != nil && !errors.Is(err, engine.ErrCorrupt) {
			t.Fatalf("decode %q: got %v, want ErrCorrupt", b, err)
		}
	})
}
