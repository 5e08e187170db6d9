package clients

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// TestGatewayWire compares what an HTTP library hides, but clients depend on: where chunks end, and when the requests
// in a streamed body are answered. It also compares messages around the limits of their size.
func TestGatewayWire(t *testing.T) {
	p := need(t, etcd)
	t.Parallel()
	groups := both(t, p)

	for name, observe := range map[string]func(*testing.T, *group) []string{
		"chunks":         chunksOfLargeEvents,
		"large messages": largeMessages,
		"streamed watch": func(t *testing.T, g *group) []string { return streamedWatch(t, g, closeHeader) },
		"long stream":    longStreamOfRenewals,
	} {
		t.Run(name, func(t *testing.T) {
			want := strings.Join(observe(t, groups[0]), "\n")
			want = strings.ReplaceAll(want, ", newline", "") // Raftsman keeps it in the chunk of its message
			got := strings.Join(observe(t, groups[1]), "\n")
			if got != want {
				t.Errorf("- etcd, + Raftsman\n%s", cmp.Diff(want, got))
			}
		})
	}

	t.Run("streamed watch without the header", func(t *testing.T) { streamedWatch(t, groups[1], "") })
}

// closeHeader makes etcd respond before the end of a request's body.
const closeHeader = "Connection: close\r\n"

// wireStream is an HTTP/1.1 request whose body and response are handled chunk by chunk.
type wireStream struct {
	t        *testing.T
	conn     net.Conn
	in       *bufio.Reader
	response *http.Response // nil until its headers are read
}

func openWire(t *testing.T, g *group, path, headers string) *wireStream {
	conn, err := net.Dial("tcp", g.members[0].Client)
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	must(t, conn.SetDeadline(time.Now().Add(waitLimit)))

	_, err = fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n%s\r\n",
		path, headers)
	must(t, err)
	return &wireStream{t: t, conn: conn, in: bufio.NewReader(conn)}
}

// send sends one chunk. An empty chunk ends the body.
func (w *wireStream) send(chunk string) {
	_, err := fmt.Fprintf(w.conn, "%x\r\n%s\r\n", len(chunk), chunk)
	must(w.t, err)
}

// receive describes the chunks up to the end of the next message.
func (w *wireStream) receive() string {
	var err error
	if w.response == nil {
		w.response, err = http.ReadResponse(w.in, nil)
		must(w.t, err)
	}

	var chunks []string
	for {
		var length int
		_, err = fmt.Fscanf(w.in, "%x\n", &length)
		must(w.t, err)
		if length == 0 {
			w.t.Fatal("the stream has ended")
		}

		chunk := make([]byte, length+len("\r\n"))
		_, err = io.ReadFull(w.in, chunk)
		must(w.t, err)

		chunks = append(chunks, describeChunk(chunk))
		if chunk[length-1] == '\n' {
			return strings.Join(chunks, ", ")
		}
	}
}

func describeChunk(chunk []byte) string {
	var message struct {
		Error  any
		Result struct {
			Created  bool
			Canceled bool
			TTL      string
			Events   []struct{}
		}
	}

	switch {
	case len(bytes.TrimSpace(chunk)) == 0:
		return "newline"
	case json.Unmarshal(chunk, &message) != nil:
		return "part of a message"
	default:
		return fmt.Sprintf("%+v", message)
	}
}

// post sends a line in the format of gateway.txt, and returns the response.
func post(t *testing.T, g *group, format string, args ...any) string {
	response, err := request(t.Context(), g.members[0].Client, fmt.Sprintf(format, args...), 0)
	must(t, err)
	return response
}

func encodedValue(length int) string { return base64.StdEncoding.EncodeToString(make([]byte, length)) }

func chunksOfLargeEvents(t *testing.T, g *group) []string {
	watch := openWire(t, g, "/v3/watch", "")
	watch.send(`{"create_request":{"key":"YQ==","prev_kv":true}}`)
	watch.send("")

	seen := []string{watch.receive()}
	for _, length := range []int{1, 3000, 70_000, 200_000, 1_400_000, 1_400_000, 1} {
		post(t, g, `/v3/kv/put {"key":"YQ==","value":%q}`, encodedValue(length))
		seen = append(seen, fmt.Sprint(length, " bytes: ", watch.receive()))
	}
	return seen
}

func largeMessages(t *testing.T, g *group) (seen []string) {
	for _, length := range []int{200_000, 1_500_000, 1_600_000, 2_200_000, 3_200_000} {
		value := encodedValue(length)
		status, _, _ := strings.Cut(post(t, g, `/v3/kv/put {"key":"Yg==","value":%q}`, value), "\n")
		stored := strings.Contains(post(t, g, `/v3/kv/range {"key":"Yg=="}`), value)
		seen = append(seen, fmt.Sprintf("%d bytes: %s, stored: %t", length, status, stored))
	}
	return seen
}

// streamedWatch sends each request after the response to the previous request.
func streamedWatch(t *testing.T, g *group, headers string) (seen []string) {
	watch := openWire(t, g, "/v3/watch", headers)
	for _, r := range []string{
		`{"create_request":{"key":"Yw==","watch_id":1}}`,
		`{"create_request":{"key":"ZA==","watch_id":2}}`,
		`{"cancel_request":{"watch_id":1}}`,
	} {
		watch.send(r[:len(r)/2])
		watch.send(r[len(r)/2:])
		seen = append(seen, watch.receive())
	}

	watch.send("")
	post(t, g, `/v3/kv/put {"key":"ZA=="}`)
	return append(seen, watch.receive())
}

// longStreamOfRenewals sends more on one stream than a single request may have. Spaces stand for days of renewals.
func longStreamOfRenewals(t *testing.T, g *group) (seen []string) {
	post(t, g, `/v3/lease/grant {"ID":1,"TTL":600}`)

	renewals := openWire(t, g, "/v3/lease/keepalive", closeHeader)
	for range 60 {
		renewals.send(strings.Repeat(" ", 100_000) + `{"ID":1}`)
		seen = append(seen, renewals.receive())
	}
	return seen
}
