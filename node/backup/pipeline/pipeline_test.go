package pipeline

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/iotest"
	"testing/synctest"
)

// The reader returns all bytes of the producer, and only then its error. The test combines both ways to write, both
// ways to read, and a normal or failing end of the stream. The largest size uses each chunk more than once.
func TestReaderReturnsAllBytesBeforeTheError(t *testing.T) {
	// An HTTP client reports a broken connection as a wrapped io.EOF, which must not be mistaken for the end of the
	// stream.
	failure := fmt.Errorf("the connection broke: %w", io.EOF)

	producers := map[string]func(io.Reader) *Reader{
		"ReadFrom": ReadAhead,
		"Write": func(stream io.Reader) *Reader {
			return Start(func(out io.Writer) error {
				all, readErr := io.ReadAll(stream)
				_, writeErr := out.Write(all)
				return errors.Join(readErr, writeErr)
			})
		},
	}
	consumers := map[string]func(*Reader) io.Reader{
		"WriteTo": func(r *Reader) io.Reader { return r },
		"Read":    func(r *Reader) io.Reader { return iotest.HalfReader(r) },
	}

	for _, size := range []int{0, 1, chunkBytes, 2*maxChunks*chunkBytes + 1} {
		want := make([]byte, size)
		rand.Read(want)

		for end, wantErr := range map[error]error{io.EOF: nil, failure: failure} {
			for producer, start := range producers {
				for consumer, wrap := range consumers {
					name := fmt.Sprintf("%d bytes through %s and %s", size, producer, consumer)
					r := start(io.MultiReader(iotest.HalfReader(bytes.NewReader(want)), iotest.ErrReader(end)))

					var got bytes.Buffer
					if _, err := io.Copy(&got, wrap(r)); !errors.Is(err, wantErr) {
						t.Errorf("%s: error = %v, want %v", name, err, wantErr)
					}
					if !bytes.Equal(got.Bytes(), want) {
						t.Errorf("%s: got %d bytes that differ from the input", name, got.Len())
					}
					r.Close()
				}
			}
		}
	}
}

func TestProducerRunsAheadByABoundedAmount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const inputBytes = 10 * maxChunks * chunkBytes
		input := &io.LimitedReader{R: rand.Reader, N: inputBytes}
		r := ReadAhead(input)
		defer r.Close()

		synctest.Wait()
		if got, want := inputBytes-input.N, int64(maxChunks*chunkBytes); got != want {
			t.Errorf("the producer has read %d bytes ahead, want %d", got, want)
		}
	})
}

func TestCloseStopsAnEndlessProducer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := ReadAhead(rand.Reader)
		r.Close()

		// A consumer that keeps reading must not mistake the truncated stream for a complete stream.
		if _, err := io.Copy(io.Discard, r); !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("error after Close = %v, want %v", err, io.ErrClosedPipe)
		}
	})
}
