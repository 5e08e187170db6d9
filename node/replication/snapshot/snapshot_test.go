package snapshot

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"runtime"
	"strings"
	"testing"

	"raftsman.dev/node/raft"
)

// A snapshot stream consists of a header with the metadata, the chunks, and a footer. Each chunk starts with 8 bytes
// for its length and checksum, and the footer has 8 bytes too.

func sampleMeta() Meta {
	return Meta{
		ID:      0xabc,
		Cluster: 5,
		Term:    3,
		LogStart: raft.LogStart{
			Position:   raft.Position{Index: 9, Term: 2},
			Config:     4,
			Membership: raft.Membership{Members: []raft.Member{{ID: 1, Name: "a", Suffrage: raft.SuffrageVoter}}},
		},
		Bytes: 6,
	}
}

// sample returns a complete stream with the chunks "one" and "two".
func sample(t testing.TB) []byte {
	var b bytes.Buffer
	w, err := NewWriter(&b, sampleMeta(), HeldChunks{})
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []string{"one", "two"} {
		if err := w.Chunk([]byte(c)); err != nil {
			t.Fatal(err)
		}
	}

	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// readAll reads a stream. After an error, it also returns the chunks that it has read until then.
func readAll(b []byte) (Meta, []string, error) {
	r, err := NewReader(bytes.NewReader(b), HeldChunks{})
	if err != nil {
		return Meta{}, nil, err
	}

	var chunks []string
	for {
		c, err := r.Next()
		if err == io.EOF { //nolint:errorlint // a wrapped io.EOF means a truncated stream
			return r.Meta(), chunks, nil
		}
		if err != nil {
			return Meta{}, chunks, err
		}
		chunks = append(chunks, string(c))
	}
}

func TestRoundTrip(t *testing.T) {
	m, chunks, err := readAll(sample(t))
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(chunks, " "); got != "one two" {
		t.Errorf("chunks = %q, want \"one\" and \"two\"", chunks)
	}
	if m.Cluster != 5 {
		t.Errorf("Cluster = %v, want 5", m.Cluster)
	}
	if got := m.LogStart.Position.Index; got != 9 {
		t.Errorf("log index = %d, want 9", got)
	}
	if got := m.LogStart.Membership.Members[0].Name; got != "a" {
		t.Errorf("member name = %q, want \"a\"", got)
	}
}

// Every flipped bit and every truncation is detected, and a damaged chunk is never returned.
func TestBitFlipsAndTruncationsAreDetected(t *testing.T) {
	whole := sample(t)
	for i := range whole {
		for bit := range 8 {
			bad := bytes.Clone(whole)
			bad[i] ^= 1 << bit
			_, chunks, err := readAll(bad)
			if !errors.Is(err, ErrMalformed) {
				t.Fatalf("bit %d of byte %d flipped: error = %v, want ErrMalformed", bit, i, err)
			}
			if !strings.HasPrefix("one two", strings.Join(chunks, " ")) {
				t.Fatalf("bit %d of byte %d flipped: chunks = %q, want only undamaged chunks", bit, i, chunks)
			}
		}
		if _, _, err := readAll(whole[:i]); !errors.Is(err, ErrMalformed) || !errors.Is(err, ErrInterrupted) {
			t.Fatalf("cut at %d: error = %v, want both ErrMalformed and ErrInterrupted", i, err)
		}
	}
}

// Swapped, repeated and missing chunks are detected, as is a footer for a different number of chunks.
func TestChunkOrder(t *testing.T) {
	whole := sample(t)
	const one, two = 8 + len("one"), 8 + len("two")
	// first is the offset of the first chunk: before the footer of 8 bytes and the two chunks.
	first := len(whole) - 8 - two - one
	head := whole[:first]
	a := whole[first : first+one]
	b := whole[first+one : first+one+two]
	foot := whole[first+one+two:]

	for name, parts := range map[string][][]byte{
		"swapped":     {head, b, a, foot},
		"repeated":    {head, a, a, b, foot},
		"left out":    {head, b, foot},
		"last lost":   {head, a, foot},
		"all lost":    {head, foot},
		"no header":   {a, b, foot},
		"two footers": {head, foot, a, b, foot},
	} {
		if _, _, err := readAll(bytes.Join(parts, nil)); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: got %v, want ErrMalformed", name, err)
		}
	}
}

func TestChunkBounds(t *testing.T) {
	w, err := NewWriter(io.Discard, Meta{}, HeldChunks{})
	if err != nil {
		t.Fatal(err)
	}
	if err := w.Chunk(make([]byte, MaxChunk)); err != nil {
		t.Errorf("Chunk of MaxChunk bytes: error = %v, want nil", err)
	}

	for _, n := range []int{0, MaxChunk + 1} {
		if err := w.Chunk(make([]byte, n)); err == nil {
			t.Errorf("Chunk of %d bytes succeeded, want an error", n)
		}
	}
}

// failingWriter fails once more than left bytes are written.
type failingWriter struct{ left int }

func (f *failingWriter) Write(b []byte) (int, error) {
	if f.left < len(b) {
		return 0, io.ErrShortWrite
	}
	f.left -= len(b)
	return len(b), nil
}

// A write error at any position in the stream is returned.
func TestWriteErrorsAreReported(t *testing.T) {
	for n := range sample(t) {
		f := &failingWriter{left: n}
		w, err := NewWriter(f, sampleMeta(), HeldChunks{})
		if err == nil {
			err = errors.Join(w.Chunk([]byte("one")), w.Chunk([]byte("two")), w.Close())
		}
		if !errors.Is(err, io.ErrShortWrite) {
			t.Fatalf("writer fails after %d bytes: error = %v, want io.ErrShortWrite", n, err)
		}
	}
}

// A huge length field that is not followed by data does not cause a large allocation.
func TestLengthsAllocateNothing(t *testing.T) {
	whole := sample(t)

	// Cut off the footer and the two chunks of three bytes each.
	head := whole[:len(whole)-8-2*(8+3)]
	hugeChunk := binary.LittleEndian.AppendUint64(bytes.Clone(head), MaxChunk)
	hugeMeta := binary.LittleEndian.AppendUint64([]byte(magic), 1<<32-1)

	for _, b := range [][]byte{hugeChunk, hugeMeta} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, _, err := readAll(b)
		runtime.ReadMemStats(&after)
		if n := after.TotalAlloc - before.TotalAlloc; n > 4<<20 {
			t.Errorf("reading a stream of %d bytes allocated %d bytes, want at most 4 MiB", len(b), n)
		}
		if !errors.Is(err, ErrMalformed) {
			t.Errorf("reading a stream of %d bytes: error = %v, want ErrMalformed", len(b), err)
		}
	}
}

func TestGolden(t *testing.T) {
	const want = "52414654534e50034f0000002ce559a40500000000000000030000000000000009000000000000000200000000000000" +
		"0400000000000000bc0a0000000000000000000000000000060000000000000001010100000000000000020161000003" +
		"0000006ba721e06f6e6503000000e0511c0f74776f000000002cf1f18d"
	if got := hex.EncodeToString(sample(t)); got != want {
		t.Fatalf("encoded stream = %s, want %s; format version 3 must not change", got, want)
	}
}

// FuzzReader checks that arbitrary bytes are either rejected as malformed, or can be written back as the same stream.
func FuzzReader(f *testing.F) {
	f.Add(sample(f))
	f.Fuzz(func(t *testing.T, b []byte) {
		m, chunks, err := readAll(b)
		if err != nil {
			if !errors.Is(err, ErrMalformed) {
				t.Fatal(err)
			}
			return
		}

		var again bytes.Buffer
		w, err := NewWriter(&again, m, HeldChunks{})
		for _, c := range chunks {
			err = errors.Join(err, w.Chunk([]byte(c)))
		}

		if err := errors.Join(err, w.Close()); err != nil || !bytes.HasPrefix(b, again.Bytes()) {
			t.Fatalf("%x was read as %+v and %q, and written back as %x (error %v), want the same bytes",
				b, m, chunks, again.Bytes(), err)
		}
	})
}
