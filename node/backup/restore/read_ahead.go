package restore

import (
	"bufio"
	"cmp"
	"io"
	"sync"
)

// readAheadBytes is the size of the chunks that readAhead hands over. Hashing a chunk takes far longer than waking a
// goroutine.
const readAheadBytes = 512 << 10

// readAhead passes a stream to use, and reads the next chunk on another goroutine meanwhile. So one processor hashes,
// decrypts and decompresses an object, while another checks or loads its content. use receives an error of the stream
// after all bytes before it. Once readAhead has returned the error of use, the stream is no longer read.
func readAhead(stream io.Reader, use func(io.Reader) error) error {
	in, out := io.Pipe()
	var reading sync.WaitGroup
	reading.Go(func() {
		chunks := bufio.NewWriterSize(out, readAheadBytes)
		_, err := chunks.ReadFrom(stream)
		out.CloseWithError(cmp.Or(err, chunks.Flush()))
	})

	err := use(bufio.NewReaderSize(in, readAheadBytes))
	in.Close()
	reading.Wait()
	return err
}
