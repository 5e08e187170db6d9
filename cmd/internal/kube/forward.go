package kube

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/portforward"
	"k8s.io/client-go/transport/spdy"
	"k8s.io/streaming/pkg/httpstream"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// errNotListening is returned by a forwarded connection if no process listens on the Pod's port.
var errNotListening = errors.New("connection refused: the member is not listening")

// forwarder connects to Pods by port-forwarding through the API server. Unlike client-go's PortForwarder, it opens no
// local port, respects the caller's deadline, and returns the cause of a failure to the caller.
type forwarder struct {
	// open starts port-forwarding to a Pod. It cannot be canceled, and blocks for a long time if the node is down.
	open func(client.ObjectKey) (httpstream.Connection, error)

	requests atomic.Int64

	mu      sync.Mutex
	tunnels map[client.ObjectKey]*tunnel
}

// tunnel is the port-forwarding session that multiplexes all connections to one Pod. conn and err are valid once opened
// is closed.
type tunnel struct {
	opened chan struct{}
	conn   httpstream.Connection
	err    error
}

func newForwarder(config *rest.Config, core rest.Interface) *forwarder {
	open := func(pod client.ObjectKey) (httpstream.Connection, error) {
		url := core.Post().Namespace(pod.Namespace).Resource("pods").Name(pod.Name).SubResource("portforward").URL()

		transport, upgrader, err := spdy.RoundTripperFor(config)
		if err != nil {
			return nil, err
		}
		overSPDY := spdy.NewDialerForStreaming(upgrader, &http.Client{Transport: transport}, http.MethodPost, url)

		// Try WebSockets first, because some proxies in front of API servers do not support SPDY.
		overWebSocket, err := portforward.NewSPDYOverWebsocketDialerForStreaming(url, config)
		if err != nil {
			return nil, err
		}

		unsupported := func(err error) bool {
			return httpstream.IsUpgradeFailure(err) || httpstream.IsHTTPSProxyError(err)
		}
		dialer := portforward.NewFallbackDialerForStreaming(overWebSocket, overSPDY, unsupported)
		conn, _, err := dialer.Dial(portforward.PortForwardProtocolV1Name)
		return conn, err
	}

	return &forwarder{open: open, tunnels: map[client.ObjectKey]*tunnel{}}
}

// tunnelTo returns the tunnel to the Pod. If there is none, it starts opening one in the background.
func (f *forwarder) tunnelTo(pod client.ObjectKey) *tunnel {
	f.mu.Lock()
	defer f.mu.Unlock()

	if t := f.tunnels[pod]; t != nil {
		return t
	}

	t := &tunnel{opened: make(chan struct{})}
	f.tunnels[pod] = t
	go func() {
		t.conn, t.err = f.open(pod)
		close(t.opened)
		if t.err == nil {
			<-t.conn.CloseChan()
		}
		f.forget(pod, t)
	}()
	return t
}

// forget drops t, so that the next connection to the Pod opens a new tunnel.
func (f *forwarder) forget(pod client.ObjectKey, t *tunnel) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.tunnels[pod] == t {
		delete(f.tunnels, pod)
	}
}

// dial connects to a port of the Pod. If no process listens on the port, dial succeeds and the first read fails.
func (f *forwarder) dial(ctx context.Context, pod client.ObjectKey, port int) (net.Conn, error) {
	t := f.tunnelTo(pod)
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-t.opened:
	}
	if t.err != nil {
		return nil, fmt.Errorf("port-forward: %w", t.err)
	}

	// A tunnel leads to one instance of the Pod, and may stay open after that instance is gone. Discard the tunnel
	// after any failure, so that the next connection reaches the current instance.
	discard := func() {
		f.forget(pod, t)
		go t.conn.Close() // Close waits for the node, which may be down
	}

	near, far := net.Pipe()
	conn := &forwardedConn{Conn: near}
	go func() {
		defer far.Close()
		if err := relay(t.conn, far, port, f.requests.Add(1)); err != nil {
			conn.failure.Store(&err)
			discard()
		}
	}()
	return conn, nil
}

// relay copies data in both directions between conn and a port at the other end of the tunnel, until one side closes.
// It returns the failure that the node reports, if any.
func relay(tunnel httpstream.Connection, conn net.Conn, port int, request int64) error {
	create := func(kind string) (httpstream.Stream, error) {
		header := http.Header{}
		header.Set(corev1.StreamType, kind)
		header.Set(corev1.PortHeader, strconv.Itoa(port))
		header.Set(corev1.PortForwardRequestIDHeader, strconv.FormatInt(request, 10))
		return tunnel.CreateStream(header)
	}

	failures, err := create(corev1.StreamTypeError)
	if err != nil {
		return fmt.Errorf("port-forward: %w", err)
	}
	defer tunnel.RemoveStreams(failures)
	_ = failures.Close() // closes only the write side

	// Read the error stream concurrently, because an unread stream blocks the tunnel's other streams.
	reported := make(chan string, 1)
	go func() {
		text, _ := io.ReadAll(failures) // a read error also ends the data stream
		reported <- string(text)
	}()

	data, err := create(corev1.StreamTypeData)
	if err != nil {
		return fmt.Errorf("port-forward: %w", err)
	}
	defer tunnel.RemoveStreams(data)

	go func() {
		_, _ = io.Copy(data, conn)
		_ = data.Close()
	}()
	received, _ := io.Copy(conn, data)
	_ = data.Reset()

	// The node also reports the reset of an established connection. That is not a tunnel failure, so ignore the report
	// if any data was received.
	text := <-reported
	switch {
	case text == "" || received > 0:
		return nil
	case strings.Contains(text, "connection refused"):
		return errNotListening
	}
	return errors.New("port-forward: " + text)
}

// forwardedConn is a connection whose Read and Write return the cause of a forwarding failure instead of the underlying
// pipe's generic error.
type forwardedConn struct {
	net.Conn
	failure atomic.Pointer[error]
}

func (c *forwardedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	return n, c.cause(err)
}

func (c *forwardedConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	return n, c.cause(err)
}

func (c *forwardedConn) cause(err error) error {
	if failure := c.failure.Load(); err != nil && failure != nil {
		return *failure
	}
	return err
}
