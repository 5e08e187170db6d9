package restore

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"testing"
	"testing/iotest"
	"testing/synctest"
)

// TestReadAhead: the reader gets all bytes, and then the error of the stream.
func TestReadAhead(t *testing.T) {
	for _, size := range []int{0, 1, readAheadBytes, 2*readAheadBytes + 1} {
		for end, wantErr := range map[error]error{io.EOF: nil, io.ErrUnexpectedEOF: io.ErrUnexpectedEOF} {
			want := make([]byte, size)
			rand.Read(want)

			var got bytes.Buffer
			err := readAhead(io.MultiReader(bytes.NewReader(want), iotest.ErrReader(end)), func(in io.Reader) error {
				_, err := got.ReadFrom(in)
				return err
			})
			if !errors.Is(err, wantErr) || !bytes.Equal(got.Bytes(), want) {
				t.Errorf("%d bytes and %v are read as %d bytes and %v", size, end, got.Len(), err)
			}
		}
	}
}

// TestReadAheadStops: a reader that gives up leaves no goroutine, although the stream has no end.
func TestReadAheadStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := errors.New("invalid")
		if err := readAhead(rand.Reader, func(io.Reader) error { return want }); !errors.Is(err, want) {
			t.Errorf("the error is %v", err)
		}
	})
}
