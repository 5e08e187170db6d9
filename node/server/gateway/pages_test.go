package gateway

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"
)

// TestUnreadPage checks that the endpoints outside the JSON gateway also have a write deadline.
func TestUnreadPage(t *testing.T) {
	failed := make(chan error, 1)
	endless := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		var err error
		for part := make([]byte, 1<<20); err == nil; {
			_, err = w.Write(part)
		}
		failed <- err
	})

	h, err := Handler(Options{HTTPHandler: endless, WriteTimeout: 50 * time.Millisecond, ReadTimeout: testTimeout})
	if err != nil {
		t.Fatal(err)
	}

	s := httptest.NewServer(h)
	defer s.Close()

	c, err := net.Dial("tcp", s.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	fmt.Fprint(c, "GET /metrics HTTP/1.0\r\n\r\n")
	select {
	case err = <-failed:
	case <-time.After(testTimeout):
	}

	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Write to a client that does not read: error = %v, want os.ErrDeadlineExceeded", err)
	}
}
