package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"
)

// protocol is the way in which a volley reaches a method. All use the HTTP client of the standard library, also for
// gRPC: it sends any bytes, and discards a response without holding it in memory.
type protocol string

const (
	plainGRPC  protocol = "gRPC"
	sharedGRPC protocol = "gRPC that also offers HTTP/1.1"
	json1      protocol = "JSON in HTTP/1.1"
	json2      protocol = "JSON in HTTP/2"
)

func (p protocol) isJSON() bool { return p == json1 || p == json2 }

// manner is how a client treats its calls.
type manner string

const (
	patient    manner = "reads all"
	deaf       manner = "reads no response"
	frozen     manner = "stops reading its sockets"
	impatient  manner = "cancels at once"
	unfinished manner = "withholds the last byte"
)

// dialers bounds the handshakes of an action at a time. More would delay the well-behaved user inside this process.
const dialers = 16

// Every hostile call has a deadline that outlasts the run. If a member does not cancel the context of such a call, the
// context's timer keeps it in memory, where checkLeaks finds it. The JSON gateway accepts the same header as gRPC.
const (
	longDeadline  = 24 * time.Hour
	longTimeout   = "24H" // longDeadline in the format of the header
	timeoutHeader = "grpc-timeout"
	// commonHeaders are part of every complete request of HTTP/1.1 that is written by hand.
	commonHeaders = "Host: 127.0.0.1\r\n" + timeoutHeader + ": " + longTimeout + "\r\n"
)

// volley is many calls of one method.
type volley struct {
	method   method
	caller   user
	token    string // forged; empty for none
	member   int
	protocol protocol
	route    string // for JSON
	manner   manner
	damage   damage // empty for none
	// compression is empty for none. It has no effect on JSON.
	compression compression

	calls       int
	parallel    int // calls that are open at a time
	connections int
	messages    int // of each call
	// budget is the number of bytes after which no further call begins; 0 for no limit.
	budget int
	// request returns message number n. Unless the calls are distinct, all send the messages of the first.
	request  func(n int) proto.Message
	distinct bool

	first []byte // the body of the first call
}

func (v *volley) String() string {
	text := fmt.Sprintf("%s sends %d x %s to m%d, %d at a time on %d connections, by %s, and %s",
		v.caller, v.calls, v.method.name(), v.member, v.parallel, v.connections, v.protocol, v.manner)
	if v.messages > 1 {
		text += fmt.Sprintf(", %d messages each", v.messages)
	}
	if v.damage != "" {
		text += ", " + string(v.damage)
	}
	if v.compression != "" {
		text += ", " + string(v.compression)
	}
	if v.token != "" {
		text += fmt.Sprintf(", with a token of %d bytes", len(v.token))
	}
	return "(" + text + ")"
}

// firing is the state of a volley that is being sent.
type firing struct {
	*volley
	r         *run
	transport *http.Transport
	begun     atomic.Int64 // calls
	spent     atomic.Int64 // bytes
	dialing   chan struct{}
	encoding  sync.Mutex // keeps the attacker from taking all processors
}

func (v *volley) prepare() { v.first = v.body(0) }

func (v *volley) perform(ctx context.Context, r *run) {
	f := &firing{volley: v, r: r, dialing: make(chan struct{}, dialers)}
	f.transport = f.newTransport(ctx)

	var all sync.WaitGroup
	for i := range v.connections {
		callers := (v.parallel + i) / v.connections
		if v.protocol == json1 {
			callers = 1
		}
		all.Go(func() { f.useConnection(ctx, callers) })
	}
	all.Wait()
}

// newTransport returns the settings of connections that end with ctx.
func (f *firing) newTransport(ctx context.Context) *http.Transport {
	var protocols http.Protocols
	protocols.SetHTTP1(f.protocol != plainGRPC)
	protocols.SetHTTP2(f.protocol != json1)

	// A deaf client accepts little. A frozen one promises to accept everything.
	window := 1 << 20
	switch f.manner {
	case deaf:
		window = 1 << 10
	case frozen:
		window = 1 << 30
	}

	return &http.Transport{
		TLSClientConfig: f.r.cluster.certificates[f.caller].Clone(),
		Protocols:       &protocols,
		HTTP2:           &http.HTTP2Config{MaxReceiveBufferPerStream: window},
		DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
			conn, err := dialAs(ctx, f.caller, address)
			if err == nil && f.manner == frozen {
				conn = &freezingConn{Conn: conn, thaw: ctx.Done()}
			}
			return conn, err
		},
	}
}

// dialAs connects from the address of an attacker. The connection is closed when ctx ends.
func dialAs(ctx context.Context, caller user, address string) (net.Conn, error) {
	own := net.IPv4(127, 0, 0, byte(2+slices.Index(attackers(), caller)))
	conn, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: own}}).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}

	context.AfterFunc(ctx, func() {
		_ = conn.(*net.TCPConn).SetLinger(0) // frees the port at once; it fails only if conn is closed
		_ = conn.Close()
	})
	return conn, nil
}

// freezingConn stops reading after the handshake and the first responses.
type freezingConn struct {
	net.Conn
	read int
	thaw <-chan struct{}
}

func (c *freezingConn) Read(p []byte) (int, error) {
	if c.read > 16<<10 {
		<-c.thaw
		return 0, net.ErrClosed
	}

	n, err := c.Conn.Read(p)
	c.read += n
	return n, err
}

// useConnection makes calls on a new connection until the volley has none left, or the connection fails.
func (f *firing) useConnection(ctx context.Context, callers int) {
	f.dialing <- struct{}{}
	if ctx.Err() != nil || f.isSpent() {
		<-f.dialing
		return
	}

	conn, err := f.transport.NewClientConn(ctx, "https", f.r.cluster.Members[f.member].Client)
	<-f.dialing
	if err != nil {
		f.r.attackers.add(f.method.name(), notConnected)
		return
	}
	defer conn.Close()

	var all sync.WaitGroup
	for range callers {
		all.Go(func() {
			for body := f.nextBody(ctx); body != nil; body = f.nextBody(ctx) {
				outcome := f.call(ctx, conn, body)
				f.r.attackers.add(f.method.name(), outcome)
				f.r.noteOutcome(outcome)
				if conn.Err() != nil {
					return
				}
			}
		})
	}
	all.Wait()
}

func (f *firing) isSpent() bool {
	return f.begun.Load() >= int64(f.calls) || (f.budget > 0 && f.spent.Load() >= int64(f.budget))
}

// nextBody returns the body of the next call, or nil if there is none.
func (f *firing) nextBody(ctx context.Context) []byte {
	f.encoding.Lock()
	defer f.encoding.Unlock()
	if ctx.Err() != nil || f.isSpent() {
		return nil
	}

	body := f.first
	if n := int(f.begun.Add(1) - 1); n > 0 && f.distinct {
		body = f.body(n)
	}
	f.spent.Add(int64(len(body)))
	return body
}

// call sends one request, and returns its outcome.
func (f *firing) call(ctx context.Context, conn *http.ClientConn, body []byte) string {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if f.manner == impatient {
		defer time.AfterFunc(2*time.Millisecond, cancel).Stop()
	}

	response, err := conn.RoundTrip(f.newRequest(ctx, body))
	if err != nil && ctx.Err() != nil {
		return abandoned
	}
	if err != nil {
		return disconnected
	}
	defer response.Body.Close()

	refused := response.StatusCode != http.StatusOK || response.Header.Get("Grpc-Status") != ""
	if !refused && (f.manner == deaf || f.manner == frozen) {
		<-ctx.Done()
		return unread
	}
	return readOutcome(ctx, response)
}

func (f *firing) newRequest(ctx context.Context, body []byte) *http.Request {
	request := &http.Request{
		Method:        http.MethodPost,
		URL:           &url.URL{Scheme: "https", Host: f.r.cluster.Members[f.member].Client, Path: f.method.path},
		Header:        http.Header{"Content-Type": {"application/grpc"}, "Te": {"trailers"}},
		Body:          io.NopCloser(bytes.NewReader(body)),
		ContentLength: int64(len(body)),
	}

	if f.compression != "" {
		request.Header.Set("Grpc-Encoding", "gzip")
	}

	tokenHeader := "Token"
	if f.protocol.isJSON() {
		request.URL.Path = f.route
		request.Header = http.Header{"Content-Type": {"application/json"}}
		tokenHeader = "Authorization"
	}

	request.Header.Set(timeoutHeader, longTimeout)
	if f.token != "" {
		request.Header.Set(tokenHeader, f.token)
	}

	if f.manner == unfinished {
		rest, never := io.Pipe()
		context.AfterFunc(ctx, func() { never.CloseWithError(ctx.Err()) })
		request.Body = struct {
			io.Reader
			io.Closer
		}{io.MultiReader(bytes.NewReader(body[:len(body)-1]), rest), rest}
	}
	return request.WithContext(ctx)
}

// readOutcome reads a response of gRPC or of the gateway to its end.
func readOutcome(ctx context.Context, response *http.Response) string {
	if response.StatusCode != http.StatusOK {
		var refusal struct {
			Message string
			Error   struct{ Message string } // in a stream
		}
		_ = json.NewDecoder(response.Body).Decode(&refusal) // without JSON, the status is the outcome
		return generalize(cmp.Or(refusal.Message, refusal.Error.Message, http.StatusText(response.StatusCode)))
	}

	received, err := io.Copy(io.Discard, response.Body)
	switch {
	case err != nil && ctx.Err() == nil:
		return disconnected
	case err != nil && received > 0:
		return streamed
	case err != nil:
		return abandoned
	}

	code := cmp.Or(response.Trailer.Get("Grpc-Status"), response.Header.Get("Grpc-Status"), "0")
	if code == "0" {
		return served
	}

	message := cmp.Or(response.Trailer.Get("Grpc-Message"), response.Header.Get("Grpc-Message"))
	if text, err := url.PathUnescape(message); err == nil {
		message = text
	}
	return generalize(message)
}
