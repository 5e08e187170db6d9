package gateway

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// TestMessageIsOneChunk checks that a large message is sent as a single HTTP chunk, because clients such as etcd3gw
// parse each chunk as one message.
func TestMessageIsOneChunk(t *testing.T) {
	message := bytes.Repeat([]byte("a"), 3*progressBytes)
	respond := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(message) })
	s := httptest.NewServer(withLimits(Options{WriteTimeout: testTimeout, ReadTimeout: testTimeout}, respond))
	defer s.Close()

	c, err := net.Dial("tcp", s.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	fmt.Fprint(c, "POST /v3/watch HTTP/1.1\r\nHost: localhost\r\n\r\n")
	wire := bufio.NewReader(c)
	if _, err := http.ReadResponse(wire, nil); err != nil {
		t.Fatal(err)
	}

	// In the chunked encoding, the body begins with the size of the first chunk in hexadecimal.
	var size int
	if _, err := fmt.Fscanf(wire, "%x", &size); err != nil || size != len(message) {
		t.Errorf("size of the first chunk = %d (error %v), want %d", size, err, len(message))
	}
}

// TestSlowReader checks that a large write continues as long as the client keeps reading, and fails one timeout after
// the client stops. meter wraps a connection so that its write deadline is renewed after every progressBytes.
func TestSlowReader(t *testing.T) {
	const partsRead, pause = 10, testTimeout / 2

	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		defer client.Close()
		// The client reads progressBytes twice per timeout, which renews the deadline, and stops halfway through the
		// data.
		go func() {
			for range partsRead {
				<-time.After(pause)
				_, _ = io.CopyN(io.Discard, client, progressBytes)
			}
		}()

		began := time.Now()
		c := meter(server)
		_ = c.SetWriteDeadline(began.Add(testTimeout))
		_, err := c.Write(make([]byte, 2*partsRead*progressBytes))

		if !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("Write: error = %v, want os.ErrDeadlineExceeded", err)
		}
		if took, want := time.Since(began), partsRead*pause+testTimeout; took != want {
			t.Errorf("Write took %v, want %v", took, want)
		}
	})
}
