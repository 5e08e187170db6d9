package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"raftsman.dev/node/raft"
)

// A snapshot is sent as a stream of chunks. If a stream is interrupted, the receiver reports which chunks it holds
// (HeldChunks: the snapshot's ID, their number and their combined checksum), and the sender's Source continues after
// them. To do so without exporting everything again, the Source remembers the first key of recent chunks, which are its
// "resume points".

// state is a fake store state: a list of chunks, and the key of each chunk's first row.
type state struct {
	keys, chunks []string
}

func newState(n int, rng *rand.Rand) *state {
	s := &state{}
	for i := range n {
		s.keys = append(s.keys, fmt.Sprintf("key %06d", i))
		b := make([]byte, 1+rng.IntN(40))
		for k := range b {
			b[k] = byte(rng.Uint32())
		}
		s.chunks = append(s.chunks, string(b))
	}
	return s
}

// export implements Export.
func (s *state) export(from []byte, f func(first, chunk []byte) error) error {
	i, _ := slices.BinarySearch(s.keys, string(from))
	for ; i < len(s.keys); i++ {
		if err := f([]byte(s.keys[i]), []byte(s.chunks[i])); err != nil {
			return err
		}
	}
	return nil
}

// source returns a Source that sends the state as the snapshot with the given ID.
func (s *state) source(id ID) *Source {
	m := sampleMeta()
	m.ID = id
	return NewSource(m, s.export)
}

// receiver is a fake receiver that accumulates chunks from successive streams.
type receiver struct {
	held   HeldChunks
	chunks []string
}

// read reads one stream, which may end early.
func (r *receiver) read(stream io.Reader) error {
	in, err := NewReader(stream, r.held)
	if err != nil {
		return err
	}
	if in.HeldChunks().Chunks == 0 {
		r.chunks = nil
	}

	for {
		r.held = in.HeldChunks()
		c, err := in.Next()
		if err == io.EOF { //nolint:errorlint // a wrapped io.EOF means a truncated stream
			return nil
		}
		if err != nil {
			return err
		}
		r.chunks = append(r.chunks, string(c))
	}
}

// truncatingWriter fails after it has written left bytes.
type truncatingWriter struct {
	io.Writer
	left int
}

func (c *truncatingWriter) Write(b []byte) (int, error) {
	n := min(len(b), c.left)
	c.left -= n
	if _, err := c.Writer.Write(b[:n]); err != nil || n == len(b) {
		return n, err
	}
	return n, io.ErrClosedPipe
}

func unthrottled(int) error { return nil }

// stream sends s over a connection that breaks after bytesLeft bytes, and lets the receiver read what got through. It
// returns nil if the snapshot is then complete.
func (r *receiver) stream(t *testing.T, s *Source, bytesLeft int) error {
	t.Helper()
	var wire bytes.Buffer
	sendErr := s.Send(&truncatingWriter{&wire, bytesLeft}, r.held, unthrottled)
	err := r.read(&wire)
	if (sendErr == nil) != (err == nil) {
		t.Fatalf("sender error = %v, receiver error = %v; want both or neither to fail", sendErr, err)
	}
	if sendErr == nil && wire.Len() != 0 {
		t.Fatalf("%d bytes are left unread after a complete stream, want 0", wire.Len())
	}
	if err != nil && !errors.Is(err, ErrInterrupted) {
		t.Fatalf("reading an interrupted stream: error = %v, want ErrInterrupted", err)
	}
	return err
}

// A stream can be resumed after an interruption at any byte. No complete chunk is sent again, and the whole snapshot is
// verified.
func TestInterruptedAtEveryByte(t *testing.T) {
	t.Parallel()
	src := newState(60, rand.New(rand.NewPCG(1, 1)))
	var whole bytes.Buffer
	if err := src.source(7).Send(&whole, HeldChunks{}, unthrottled); err != nil {
		t.Fatal(err)
	}

	for cut := range whole.Len() {
		// The first stream breaks after cut bytes. The receiver must keep every chunk that has arrived completely.
		s, r := src.source(7), &receiver{}
		if err := r.stream(t, s, cut); err == nil {
			t.Fatalf("cut at %d: the snapshot is complete, want an interruption", cut)
		}

		had := int(r.held.Chunks)
		if want := chunksWithin(src, whole.Bytes(), cut); had != want {
			t.Fatalf("cut at %d: %d chunks held, want %d", cut, had, want)
		}

		// The second stream must carry exactly the missing chunks.
		sent, missing := 0, 0
		for _, c := range src.chunks[had:] {
			missing += len(c)
		}

		var wire bytes.Buffer
		count := func(n int) error {
			sent += n
			return nil
		}
		if err := s.Send(&wire, r.held, count); err != nil {
			t.Fatal(err)
		}
		if err := r.read(&wire); err != nil || !slices.Equal(r.chunks, src.chunks) {
			t.Fatalf("cut at %d: got %d chunks and error %v, want the sender's %d chunks",
				cut, len(r.chunks), err, len(src.chunks))
		}
		if sent != missing {
			t.Fatalf("cut at %d: the second stream sent %d bytes, want %d", cut, sent, missing)
		}
	}
}

// chunksWithin returns the number of chunks that end at or before offset cut in the stream.
func chunksWithin(src *state, whole []byte, cut int) int {
	const footerBytes, chunkHeaderBytes = 8, 8

	// Work back from the end of the stream to find the end of its header.
	end := len(whole) - footerBytes
	for _, c := range src.chunks {
		end -= chunkHeaderBytes + len(c)
	}

	for i, c := range src.chunks {
		end += chunkHeaderBytes + len(c)
		if end > cut {
			return i
		}
	}
	return len(src.chunks)
}

// A large snapshot arrives intact over many interrupted streams, even if the sender has dropped most of its resume
// points.
func TestManyInterruptions(t *testing.T) {
	t.Parallel()
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 2))
		src := newState(3000+rng.IntN(3000), rng)
		s, r := src.source(ID(seed+1)), &receiver{}
		for streams := 1; ; streams++ {
			if streams > 200 {
				t.Fatalf("seed %d: not complete after %d streams", seed, streams)
			}

			// Sometimes drop the oldest resume points. The one for the first chunk always stays.
			if rng.IntN(4) == 0 {
				dropped := rng.IntN(len(s.resumePoints))
				s.resumePoints = slices.Delete(s.resumePoints, 1, 1+dropped)
			}

			before := r.held.Chunks
			err := r.stream(t, s, 500+rng.IntN(20_000))
			if r.held.Chunks < before {
				t.Fatalf("seed %d: held chunks = %d, want at least the previous %d", seed, r.held.Chunks, before)
			}
			if err == nil {
				break
			}
		}

		if !slices.Equal(r.chunks, src.chunks) {
			t.Fatalf("seed %d: the received chunks differ from the sender's chunks", seed)
		}
	}
}

// The number of resume points and the size of their keys are limited. A stream can resume exactly at a recent chunk,
// and falls back to the first chunk for an old one.
func TestResumePointsAreBounded(t *testing.T) {
	t.Parallel()
	s := NewSource(sampleMeta(), nil)
	key := bytes.Repeat([]byte("k"), 3<<20)

	// Keys of up to 31 KB reach the byte limit long before the count limit. About 270 resume points fit.
	for i := range uint64(100_000) {
		s.addResumePoint(resumePoint{before: HeldChunks{Chunks: i}, key: key[:1+i%32*1000]})
		if len(s.resumePoints) > maxResumePoints {
			t.Fatalf("%d resume points, want at most %d", len(s.resumePoints), maxResumePoints)
		}
		if s.keyBytes > maxKeyBytes {
			t.Fatalf("%d bytes of keys, want at most %d", s.keyBytes, maxKeyBytes)
		}
	}

	sum := 0
	for _, m := range s.resumePoints {
		sum += len(m.key)
	}

	if sum != s.keyBytes {
		t.Fatalf("%d bytes of keys are counted, want %d", s.keyBytes, sum)
	}
	for chunk, want := range map[uint64]uint64{99_999: 99_999, 99_900: 99_900, 3: 0} {
		if got := s.resumePointBefore(chunk).before.Chunks; got != want {
			t.Fatalf("resume point for chunk %d is at chunk %d, want %d", chunk, got, want)
		}
	}

	// Only one key of 3 MiB fits, and it must be the newest.
	for i := range uint64(4) {
		s.addResumePoint(resumePoint{before: HeldChunks{Chunks: 100_000 + i}, key: key})
	}

	if s.keyBytes > maxKeyBytes {
		t.Fatalf("%d bytes of keys after large keys, want at most %d", s.keyBytes, maxKeyBytes)
	}
	if got := s.resumePointBefore(1 << 40).before.Chunks; got != 100_003 {
		t.Fatalf("the last resume point is at chunk %d, want 100003", got)
	}
}

// If the sender or the receiver has lost its state, the snapshot starts again from the first chunk. Chunks of a
// different state are never accepted as a prefix.
func TestSnapshotRestartsIfEitherSideLostItsState(t *testing.T) {
	const (
		id, otherID = 1, 2
		chunks      = 50
		unbroken    = 1 << 20 // more bytes than any stream has
	)
	rng := rand.New(rand.NewPCG(3, 3))
	src, other := newState(chunks, rng), newState(chunks, rng)

	// Interrupt the snapshot after 1000 bytes. Each subtest continues from there.
	s, first := src.source(id), &receiver{}
	_ = first.stream(t, s, 1000)
	held := first.held
	if held.Chunks == 0 {
		t.Fatal("the receiver holds no chunks after the first stream, want some")
	}
	resumedStream := func(t *testing.T) io.Reader {
		var wire bytes.Buffer
		if err := s.Send(&wire, held, unthrottled); err != nil {
			t.Fatal(err)
		}
		return &wire
	}

	t.Run("a receiver that lost its chunks gets the whole snapshot", func(t *testing.T) {
		r := &receiver{}
		if err := r.stream(t, s, unbroken); err != nil || !slices.Equal(r.chunks, src.chunks) {
			t.Errorf("got %d chunks and error %v, want the whole snapshot", len(r.chunks), err)
		}
	})

	t.Run("a new snapshot replaces the held chunks", func(t *testing.T) {
		r := &receiver{held: held, chunks: src.chunks[:held.Chunks]}
		if err := r.stream(t, other.source(otherID), unbroken); err != nil || !slices.Equal(r.chunks, other.chunks) {
			t.Errorf("got %d chunks and error %v, want the new snapshot", len(r.chunks), err)
		}
	})

	t.Run("the sender rejects held chunks that do not match its own", func(t *testing.T) {
		for name, h := range map[string]HeldChunks{
			"wrong checksum":          {ID: id, Chunks: held.Chunks, Sum: held.Sum + 1},
			"one chunk too few":       {ID: id, Chunks: held.Chunks - 1, Sum: held.Sum},
			"more chunks than exist":  {ID: id, Chunks: chunks + 1, Sum: held.Sum},
			"a huge number of chunks": {ID: id, Chunks: 1 << 60},
		} {
			var wire bytes.Buffer
			if err := s.Send(&wire, h, unthrottled); !errors.Is(err, ErrMismatch) || wire.Len() != 0 {
				t.Errorf("%s: Send = %v after %d bytes, want ErrMismatch after 0 bytes", name, err, wire.Len())
			}
		}
	})

	t.Run("the receiver rejects a stream that does not continue its chunks", func(t *testing.T) {
		for name, h := range map[string]HeldChunks{
			"it holds nothing":          {},
			"it holds another snapshot": {ID: otherID, Chunks: held.Chunks, Sum: held.Sum},
			"it holds one more chunk":   {ID: id, Chunks: held.Chunks + 1, Sum: held.Sum},
		} {
			if _, err := NewReader(resumedStream(t), h); !errors.Is(err, ErrMalformed) {
				t.Errorf("%s: NewReader error = %v, want ErrMalformed", name, err)
			}
		}
	})

	t.Run("the footer reveals that the held chunks have a wrong checksum", func(t *testing.T) {
		r := &receiver{held: HeldChunks{ID: id, Chunks: held.Chunks, Sum: held.Sum + 1}}
		if err := r.read(resumedStream(t)); !errors.Is(err, ErrMalformed) || errors.Is(err, ErrInterrupted) {
			t.Errorf("error = %v, want ErrMalformed but not ErrInterrupted", err)
		}
	})
}

// A transfer is resumed only for the same snapshot, and only while the log has the entries that follow it.
func TestOnlyTheSameSnapshotIsResumed(t *testing.T) {
	s := newState(3, rand.New(rand.NewPCG(1, 9))).source(7)
	at := s.Meta().LogStart.Position
	for _, c := range []struct {
		held  ID         // the snapshot of which the receiver holds chunks
		first raft.Index // the first index in the sender's log
		want  bool
	}{
		{held: 7, first: 1, want: true},
		{held: 7, first: at.Index + 1, want: true},
		{held: 7, first: at.Index + 2, want: false}, // the log lacks the entry after the snapshot
		{held: 8, first: 1, want: false},            // another snapshot
		{held: 0, first: 1, want: false},            // no snapshot
	} {
		if got := s.CanResume(c.held, c.first); got != c.want {
			t.Errorf("CanResume(%v, %d) = %t, want %t", c.held, c.first, got, c.want)
		}
	}
}

// The receiver accepts a resumed stream only for the log position that it holds.
func TestResumedStreamMustHaveTheSamePosition(t *testing.T) {
	s := newState(3, rand.New(rand.NewPCG(1, 9))).source(7)
	at := s.Meta().LogStart.Position

	// Read one chunk of a first stream.
	var whole, rest bytes.Buffer
	if err := s.Send(&whole, HeldChunks{}, unthrottled); err != nil {
		t.Fatal(err)
	}

	in, err := NewReader(&whole, HeldChunks{})
	if err != nil {
		t.Fatal(err)
	}
	if resumes, err := in.Resumes(raft.Position{}); resumes || err != nil {
		t.Fatalf("Resumes on the first stream = %v, %v; want false and nil", resumes, err)
	}
	if _, err := in.Next(); err != nil {
		t.Fatal(err)
	}

	// A second stream continues after that chunk.
	if err := s.Send(&rest, in.HeldChunks(), unthrottled); err != nil {
		t.Fatal(err)
	}
	if in, err = NewReader(&rest, in.HeldChunks()); err != nil {
		t.Fatal(err)
	}
	if resumes, err := in.Resumes(at); !resumes || err != nil {
		t.Fatalf("Resumes on the second stream = %v, %v; want true and nil", resumes, err)
	}
	if _, err := in.Resumes(raft.Position{Index: at.Index + 1, Term: at.Term}); !errors.Is(err, ErrMalformed) {
		t.Fatalf("Resumes with a different position: error = %v, want ErrMalformed", err)
	}
}
