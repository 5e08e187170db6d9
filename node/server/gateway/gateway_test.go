package gateway

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"raftsman.dev/api/pki"
)

const testTimeout = 10 * time.Second

// callerEcho is a service that responds to a put with the caller's certificate name, token and address.
type callerEcho struct {
	pb.UnimplementedKVServer
	pb.UnimplementedWatchServer
}

func (callerEcho) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	if len(r.Key) == 0 {
		return nil, rpctypes.ErrGRPCEmptyKey
	}

	p, _ := peer.FromContext(ctx)
	name := "anonymous"
	if secure, ok := p.AuthInfo.(credentials.TLSInfo); ok && len(secure.State.PeerCertificates) > 0 {
		name = secure.State.PeerCertificates[0].Subject.CommonName
	}

	md, _ := metadata.FromIncomingContext(ctx)
	out, _ := metadata.FromOutgoingContext(ctx)
	if len(out) != 0 {
		return nil, errors.New("the context has outgoing metadata, which would be forwarded to other members")
	}

	caller := fmt.Sprintf("%s %q %v", name, md.Get("authorization"), p.Addr)
	return &pb.PutResponse{PrevKv: &mvccpb.KeyValue{Key: []byte(caller)}}, nil
}

// Watch sends one response, and then waits for the client to disconnect.
func (callerEcho) Watch(s pb.Watch_WatchServer) error {
	if err := s.Send(&pb.WatchResponse{WatchId: 1}); err != nil {
		return err
	}
	<-s.Context().Done()
	return s.Context().Err()
}

func newServer(options ...grpc.ServerOption) *grpc.Server {
	s := grpc.NewServer(options...)
	pb.RegisterKVServer(s, callerEcho{})
	pb.RegisterWatchServer(s, callerEcho{})
	return s
}

// issue creates a client and server certificate for 127.0.0.1, and a pool that contains its CA.
func issue(t *testing.T, name string) (tls.Certificate, *x509.CertPool) {
	t.Helper()
	ca, err := pki.NewCA("root of "+name, time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}

	pair, err := ca.Issue(pki.Leaf{CommonName: name, Hosts: []string{"127.0.0.1"}, Server: true, Client: true},
		time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}

	certificate, err := tls.X509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	return certificate, pki.NewPool([]*x509.Certificate{ca.Certificate})
}

// TestCallerIdentity checks that a service sees the HTTP caller's certificate and address, and that request headers
// cannot override them.
func TestCallerIdentity(t *testing.T) {
	server, serverPool := issue(t, "server")
	client, clientPool := issue(t, "alice")
	grpcServer := newServer()
	defer grpcServer.Stop()

	h, err := Handler(Options{
		GRPC:            grpcServer,
		HTTPHandler:     http.NotFoundHandler(),
		MaxRequestBytes: 1000,
		WriteTimeout:    testTimeout,
		ReadTimeout:     testTimeout,
	})
	if err != nil {
		t.Fatal(err)
	}

	s := httptest.NewUnstartedServer(h)
	s.TLS = &tls.Config{
		Certificates: []tls.Certificate{server},
		ClientCAs:    clientPool,
		ClientAuth:   tls.VerifyClientCertIfGiven,
	}

	s.StartTLS()
	defer s.Close()

	for name, certificates := range map[string][]tls.Certificate{"alice": {client}, "anonymous": nil} {
		c := &http.Client{
			Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: serverPool, Certificates: certificates}},
		}
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, s.URL+"/v3/kv/put",
			strings.NewReader(`{"key":"YQ=="}`))
		if err != nil {
			t.Fatal(err)
		}

		// The token must reach the service. The other two headers try to change the call's content type and address.
		r.Header.Set("Authorization", "token")
		r.Header.Set("Grpc-Metadata-Content-Type", "text/plain")
		r.Header.Set("X-Forwarded-For", "192.0.2.1")
		resp, err := c.Do(r)
		if err != nil {
			t.Fatal(err)
		}

		var response struct {
			PrevKV struct{ Key []byte } `json:"prev_kv"`
		}
		err = json.NewDecoder(resp.Body).Decode(&response)
		resp.Body.Close()
		c.CloseIdleConnections()
		if err != nil {
			t.Errorf("%s: decode the response: %v", name, err)
		}
		if got, want := string(response.PrevKV.Key), name+` ["token"] 127.0.0.1:`; !strings.HasPrefix(got, want) {
			t.Errorf("the service sees the caller %q, want the prefix %q", got, want)
		}
	}
}

// TestSlowBody checks that a request fails if its body does not arrive within the read timeout. The timeout must not
// affect a slow response, or the body of a watch.
func TestSlowBody(t *testing.T) {
	const timeout = 50 * time.Millisecond
	// The handler reads the body, works for longer than the read timeout, and responds with the error that it got.
	slow := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, err := io.Copy(io.Discard, r.Body)
		if err == nil {
			select {
			case <-time.After(4 * timeout):
			case <-r.Context().Done():
				err = r.Context().Err()
			}
		}
		fmt.Fprint(w, err)
	})

	s := httptest.NewServer(withLimits(Options{
		MaxRequestBytes: 1000,
		WriteTimeout:    testTimeout,
		ReadTimeout:     timeout,
	}, slow))
	defer s.Close()

	for _, x := range []struct {
		what, path string
		rest       time.Duration // time until the body is complete
		want       string
	}{
		{"a whole request", "/v3/kv/range", 0, "<nil>"},
		{"an unfinished request", "/v3/kv/range", testTimeout, "i/o timeout"},
		{"a watch", "/v3/watch", 4 * timeout, "<nil>"},
	} {
		c, err := net.Dial("tcp", s.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}

		// Send the first byte of the body "{}" now, and the second byte after x.rest.
		_, err = fmt.Fprintf(c,
			"POST %s HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{", x.path)
		if err != nil {
			t.Fatal(err)
		}

		end := time.AfterFunc(x.rest, func() { _, _ = io.WriteString(c, "}") })
		response, err := io.ReadAll(c)
		if !strings.HasSuffix(strings.TrimSpace(string(response)), x.want) {
			t.Errorf("%s: got %q (error %v), want it to end with %q", x.what, response, err, x.want)
		}

		end.Stop()
		c.Close()
	}
}

// TestInProcessCallsEnd checks that an in-process call ends in the same ways as a network call: with the service's
// status, when its context is canceled, or when the server stops.
func TestInProcessCallsEnd(t *testing.T) {
	server := newServer()
	defer server.Stop()

	c := inProcessConn{server}
	_, err := pb.NewKVClient(c).Put(t.Context(), &pb.PutRequest{})
	if status.Code(err) != codes.InvalidArgument || status.Convert(err).Message() != "etcdserver: key is not provided" {
		t.Errorf("Put without a key: error = %v, want %v", err, rpctypes.ErrGRPCEmptyKey)
	}

	_, err = pb.NewLeaseClient(c).LeaseGrant(t.Context(), &pb.LeaseGrantRequest{})
	if status.Code(err) != codes.Unimplemented {
		t.Errorf("call to an unknown service: error = %v, want code Unimplemented", err)
	}

	// watch opens a stream, and waits for its first response, so that the handler is known to be running.
	watch := func(ctx context.Context) pb.Watch_WatchClient {
		t.Helper()
		w, err := pb.NewWatchClient(c).Watch(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if r, err := w.Recv(); err != nil || r.WatchId != 1 {
			t.Fatalf("first watch response = %v, %v; want watch ID 1", r, err)
		}
		return w
	}

	ctx, cancel := context.WithCancel(t.Context())
	canceled := watch(ctx)
	cancel()
	if _, err := canceled.Recv(); status.Code(err) != codes.Canceled {
		t.Errorf("Recv after cancellation: error = %v, want code Canceled", err)
	}

	ended := watch(t.Context())
	server.Stop()
	if _, err := ended.Recv(); status.Code(err) != codes.Unavailable {
		t.Errorf("Recv after the server stopped: error = %v, want code Unavailable", err)
	}

	_, err = pb.NewKVClient(c).Put(t.Context(), &pb.PutRequest{Key: []byte("k")})
	if status.Code(err) != codes.Unavailable {
		t.Errorf("Put on a stopped server: error = %v, want code Unavailable", err)
	}
}

// newSplitter starts a Splitter on a plain-text port.
func newSplitter(t *testing.T, timeout time.Duration) (*Splitter, net.Addr) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	s := Split(l, timeout)
	served := make(chan struct{})
	go func() {
		defer close(served)
		s.Serve()
	}()
	t.Cleanup(func() {
		_ = s.HTTP().Close() // Close may be called more than once
		<-served
	})
	return s, l.Addr()
}

// TestSplitRoutesByFirstBytes checks that a connection's first bytes determine its server, and that the server still
// receives those bytes.
func TestSplitRoutesByFirstBytes(t *testing.T) {
	s, address := newSplitter(t, testTimeout)
	for _, x := range []struct {
		begins string
		to     net.Listener
	}{
		{begins: "PRI * HTTP/2.0\r\n", to: s.GRPC()},
		// PROPFIND shares its first two letters with the HTTP/2 preface.
		{begins: "PROPFIND / HTTP/1.1\r\n", to: s.HTTP()},
		{begins: "GET / HTTP/1.1\r\n", to: s.HTTP()},
	} {
		client, err := net.Dial("tcp", address.String())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(client, x.begins); err != nil {
			t.Fatal(err)
		}

		server, err := x.to.Accept()
		if err != nil {
			t.Fatal(err)
		}

		got := make([]byte, len(x.begins))
		if _, err := io.ReadFull(server, got); err != nil || string(got) != x.begins {
			t.Errorf("the server read %q (error %v), want %q", got, err, x.begins)
		}

		_, _ = client.Close(), server.Close()
	}
}

// TestSplitClosesSilentConnection checks that a client that sends nothing is disconnected after the timeout.
func TestSplitClosesSilentConnection(t *testing.T) {
	_, address := newSplitter(t, 10*time.Millisecond)
	silent, err := net.Dial("tcp", address.String())
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()

	if _, err := silent.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("Read by a silent client: error = %v, want io.EOF", err)
	}
}

// TestCloseEndsUnacceptedConnection checks that closing either listener closes the other one, and disconnects a client
// that is still waiting to be accepted.
func TestCloseEndsUnacceptedConnection(t *testing.T) {
	s, address := newSplitter(t, testTimeout)
	waiting, err := net.Dial("tcp", address.String())
	if err != nil {
		t.Fatal(err)
	}
	defer waiting.Close()

	if _, err := io.WriteString(waiting, "GET"); err != nil {
		t.Fatal(err)
	}
	if err := s.GRPC().Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := waiting.Read(make([]byte, 1)); err == nil {
		t.Error("Read by a client that was never accepted succeeded, want the connection to be closed")
	}
	if _, err := s.HTTP().Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept after Close: error = %v, want net.ErrClosed", err)
	}
}

// TestRejectionBeforeTheRequest checks that a call that the server ends before reading the request returns the server's
// status.
func TestRejectionBeforeTheRequest(t *testing.T) {
	refuse := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Grpc-Status", strconv.Itoa(int(codes.PermissionDenied)))
	})
	client := pb.NewMaintenanceClient(inProcessConn{refuse})

	if _, err := client.Status(t.Context(), &pb.StatusRequest{}); status.Code(err) != codes.PermissionDenied {
		t.Errorf("unary call: error = %v, want code PermissionDenied", err)
	}

	stream, err := client.Snapshot(t.Context(), &pb.SnapshotRequest{})
	if err == nil {
		_, err = stream.Recv()
	}
	if status.Code(err) != codes.PermissionDenied {
		t.Errorf("streaming call: error = %v, want code PermissionDenied", err)
	}
}
