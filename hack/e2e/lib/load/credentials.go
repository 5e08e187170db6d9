package load

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"raftsman.dev/api/pki"
)

// Credentials are the paths of a client's CAs, certificate and key. The files are read at every handshake, so they
// can be replaced while the client runs. Nil means plain text.
type Credentials struct{ CA, Cert, Key string }

// DialOptions returns the options for Dial and Connect.
func (c *Credentials) DialOptions() []grpc.DialOption {
	if c == nil {
		return nil
	}
	return []grpc.DialOption{grpc.WithTransportCredentials(reloading{credentials.NewTLS(nil), *c})}
}

func (c Credentials) config() (*tls.Config, error) {
	// A file with certificate and key is read once, so they match.
	files := map[string][]byte{c.CA: nil, c.Cert: nil, c.Key: nil}
	for path := range files {
		var err error
		if files[path], err = os.ReadFile(path); err != nil {
			return nil, err
		}
	}

	roots, err := pki.ParseCertificates(files[c.CA])
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.CA, err)
	}

	pair, err := tls.X509KeyPair(files[c.Cert], files[c.Key])
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.Cert, err)
	}
	return &tls.Config{RootCAs: pki.NewPool(roots), Certificates: []tls.Certificate{pair}}, nil
}

// reloading is TLS with a new configuration for every handshake.
type reloading struct {
	credentials.TransportCredentials
	files Credentials
}

func (r reloading) Clone() credentials.TransportCredentials { return r }

func (r reloading) ClientHandshake(
	ctx context.Context,
	authority string,
	conn net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	config, err := r.files.config()
	if err != nil {
		return nil, nil, err
	}
	return credentials.NewTLS(config).ClientHandshake(ctx, authority, conn)
}

// Files are the contents of files by path.
type Files map[string][]byte

// Write replaces each file atomically.
func (f Files) Write() error {
	for path, content := range f {
		next, err := os.CreateTemp(filepath.Dir(path), "next")
		if err != nil {
			return err
		}
		_, err = next.Write(content)
		if err = errors.Join(err, next.Close()); err != nil {
			return err
		}
		if err := os.Rename(next.Name(), path); err != nil {
			return err
		}
	}
	return nil
}
