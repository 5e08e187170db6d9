package clientport

import (
	"crypto/tls"
	"io"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/go-logr/logr"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/certs"
)

// newKeeper returns the certificates for a member that requires TLS, and the TLS config for a client that authenticates
// as root.
func newKeeper(t *testing.T) (*certs.Keeper, *tls.Config) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "certs")
	if err := certs.Create(dir, "demo", []string{"localhost"}, time.Now(), time.Hour); err != nil {
		t.Fatal(err)
	}
	options := certs.Options{Dir: filepath.Join(dir, certs.DirMember)}
	keeper, err := certs.Load(t.Context(), options, time.Now, logr.Discard())
	if err != nil {
		t.Fatal(err)
	}

	files := certs.CredentialFiles(filepath.Join(dir, certs.DirClient))
	pair, err := tls.LoadX509KeyPair(files.Cert, files.Key)
	if err != nil {
		t.Fatal(err)
	}
	return keeper, &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{pair}}
}

// connect returns the server side of a new connection. The client performs a TLS handshake, or sends a plain-text
// request if config is nil.
func connect(t *testing.T, config *tls.Config) net.Conn {
	server, client := net.Pipe()
	t.Cleanup(func() { _ = server.Close() })

	// The tests check only the server side, so the client ignores errors.
	go func() {
		if config != nil {
			client = tls.Client(client, config) // its first read performs the handshake
		} else {
			_, _ = io.WriteString(client, "GET / HTTP/1.1\r\n\r\n")
		}
		_, _ = io.Copy(io.Discard, client)
	}()
	return server
}

// TestHandshakeKeepsTLSConn checks that the servers receive the *tls.Conn itself, not a wrapper.
func TestHandshakeKeepsTLSConn(t *testing.T) {
	keeper, client := newKeeper(t)
	conn, trusted, err := Handshake(keeper, admission.New(admission.Config{}))(connect(t, client))
	if err != nil {
		t.Fatalf("Handshake: error = %v, want nil", err)
	}
	if !trusted {
		t.Error("Handshake: trusted = false, want true")
	}
	if _, secure := conn.(*tls.Conn); !secure {
		t.Errorf("Handshake returned a %T, want a *tls.Conn", conn)
	}
}

// TestAcceptedTLSReportsCertificate checks that gRPC performs no second handshake, but that its handlers still see the
// client's certificate.
func TestAcceptedTLSReportsCertificate(t *testing.T) {
	keeper, client := newKeeper(t)
	creds := acceptedTLS{insecure.NewCredentials()}
	raw := connect(t, client)
	secure, _, err := keeper.Handshake(certs.Client)(raw)
	if err != nil {
		t.Fatal(err)
	}

	conn, info, err := creds.ServerHandshake(secure)
	if err != nil {
		t.Fatalf("ServerHandshake with TLS: error = %v, want nil", err)
	}
	if conn != secure {
		t.Fatal("ServerHandshake returned a different connection, want the one that was passed in")
	}
	state, _ := info.(credentials.TLSInfo)
	chains := state.State.VerifiedChains
	if len(chains) != 1 || chains[0][0].Subject.CommonName != "root" {
		t.Errorf("AuthInfo = %+v, want the verified certificate of root", info)
	}

	plain := connect(t, nil)
	_, info, err = creds.ServerHandshake(plain)
	if err != nil {
		t.Errorf("ServerHandshake with plain text: error = %v, want nil", err)
	}
	if _, isTLS := info.(credentials.TLSInfo); isTLS {
		t.Errorf("AuthInfo of a plain-text connection is a %T, want no TLS info", info)
	}
}
