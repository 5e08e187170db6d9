package snapshot

import (
	"bytes"
	"encoding/hex"
	"errors"
	"testing"
)

// A snapshot connection starts with a message in which the receiver states which chunks it holds from an interrupted
// transfer, or that it is busy with another snapshot.

func encodeHeld(t testing.TB, h HeldChunks, busy bool) []byte {
	var b bytes.Buffer
	if err := WriteHeldChunks(&b, h, busy); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// The test pins the format of the receiver's first message, and checks that any truncation or flipped bit is rejected.
func TestHeldChunksEncoding(t *testing.T) {
	h := HeldChunks{ID: 0xabc, Chunks: 5, Sum: 6}
	b := encodeHeld(t, h, false)
	const want = "0052414654535203bc0a00000000000005000000000000000600000000000000fcfbe271"
	if got := hex.EncodeToString(b); got != want {
		t.Errorf("encoded message = %s, want %s; format version 3 must not change", got, want)
	}
	if got, err := ReadHeldChunks(bytes.NewReader(b)); err != nil || got != h {
		t.Errorf("decoded %+v (error %v), want %+v", got, err, h)
	}
	if _, err := ReadHeldChunks(bytes.NewReader(encodeHeld(t, HeldChunks{}, true))); !errors.Is(err, ErrBusy) {
		t.Errorf("message with the busy flag: error = %v, want ErrBusy", err)
	}

	_, err := ReadHeldChunks(bytes.NewReader(encodeHeld(t, HeldChunks{Chunks: 1}, false)))
	if !errors.Is(err, ErrMalformed) {
		t.Errorf("chunks without a snapshot ID: error = %v, want ErrMalformed", err)
	}

	for i := range b {
		if _, err := ReadHeldChunks(bytes.NewReader(b[:i])); !errors.Is(err, ErrMalformed) {
			t.Errorf("cut at %d: error = %v, want ErrMalformed", i, err)
		}
		for bit := range 8 {
			bad := bytes.Clone(b)
			bad[i] ^= 1 << bit
			if _, err := ReadHeldChunks(bytes.NewReader(bad)); !errors.Is(err, ErrMalformed) {
				t.Errorf("bit %d of byte %d flipped: error = %v, want ErrMalformed", bit, i, err)
			}
		}
	}
}

// FuzzHeld checks that arbitrary bytes are either rejected with a known error, or encode back to the same bytes.
func FuzzHeld(f *testing.F) {
	f.Add(encodeHeld(f, HeldChunks{ID: 1, Chunks: 2, Sum: 3}, false))
	f.Add(encodeHeld(f, HeldChunks{}, true))
	f.Fuzz(func(t *testing.T, b []byte) {
		h, err := ReadHeldChunks(bytes.NewReader(b))
		switch {
		case errors.Is(err, ErrMalformed) || errors.Is(err, ErrBusy):
		case err != nil:
			t.Fatal(err)
		case !bytes.Equal(encodeHeld(t, h, false), b[:heldSize]):
			t.Fatalf("%x was read as %+v, which is encoded as %x", b, h, encodeHeld(t, h, false))
		}
	})
}
