// Package etcdclient connects to a cluster of etcd or Raftsman as a client, for backups and migrations.
package etcdclient

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// RequestTimeout is the time limit for a request that is not a stream.
const RequestTimeout = 5 * time.Second

// Config describes a cluster and the credentials for it.
type Config struct {
	// Endpoints are the client URLs of its members.
	Endpoints []string
	// CA, Cert and Key are PEM. All are optional.
	CA, Cert, Key  []byte
	User, Password string
}

// Dial returns a client for some of the endpoints. It connects when the client is used, or at once to log in.
func (c Config) Dial(endpoints ...string) (*clientv3.Client, error) {
	if len(endpoints) == 0 {
		return nil, errors.New("no endpoints: name the client URLs of the members")
	}
	config := clientv3.Config{
		Endpoints: endpoints, Username: c.User, Password: c.Password, Logger: zap.NewNop(),
		DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 10 * time.Second,
	}
	if c.User != "" {
		config.DialTimeout = RequestTimeout
	}
	var err error
	if len(c.CA)+len(c.Cert)+len(c.Key) > 0 {
		if config.TLS, err = c.tls(); err != nil {
			return nil, err
		}
	}
	return clientv3.New(config)
}

func (c Config) tls() (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if len(c.CA) > 0 {
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(c.CA) {
			return nil, errors.New("the CA contains no PEM certificate: correct it")
		}
	}
	if len(c.Cert)+len(c.Key) > 0 {
		pair, err := tls.X509KeyPair(c.Cert, c.Key)
		if err != nil {
			return nil, fmt.Errorf("the client certificate and its key cannot be used: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

// Member is the status of one endpoint, or the reason why it has not answered.
type Member struct {
	Endpoint string
	Status   *pb.StatusResponse
	Err      error
}

// Leads reports whether the member is the leader.
func (m Member) Leads() bool {
	return m.Err == nil && m.Status.GetLeader() == m.Status.GetHeader().GetMemberId()
}

// Members requests the status of all endpoints. It returns an error if none answers.
func (c Config) Members(ctx context.Context) ([]Member, error) {
	members := make([]Member, len(c.Endpoints))
	var asked sync.WaitGroup
	for i, endpoint := range c.Endpoints {
		asked.Go(func() {
			members[i].Endpoint = endpoint
			members[i].Status, members[i].Err = c.status(ctx, endpoint)
		})
	}
	asked.Wait()
	var reasons []string
	for _, m := range members {
		if m.Err == nil {
			return members, nil
		}
		reasons = append(reasons, fmt.Sprintf("%s: %v", m.Endpoint, m.Err))
	}
	return nil, fmt.Errorf("no member reports its status: check the endpoints, the credentials, and that the cluster runs: %s", strings.Join(reasons, "; "))
}

func (c Config) status(ctx context.Context, endpoint string) (*pb.StatusResponse, error) {
	client, err := c.Dial(endpoint)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	// Unlike the client's own method, this one fails at once, with the reason why there is no connection.
	return pb.NewMaintenanceClient(client.ActiveConnection()).Status(ctx, &pb.StatusRequest{})
}

// Snapshot is the stream of a snapshot file. Its first message has arrived.
type Snapshot struct {
	pb.Maintenance_SnapshotClient
	// First is that message. From etcd it has no header.
	First *pb.SnapshotResponse
	rest  []byte
	// remaining is how many bytes are missing, with the checksum.
	remaining int64
}

// checksumBytes is the size of the checksum at the end of a snapshot file.
const checksumBytes = 32

// OpenSnapshot requests a snapshot. The stream ends with ctx.
func OpenSnapshot(ctx context.Context, c *clientv3.Client) (*Snapshot, error) {
	stream, err := pb.NewMaintenanceClient(c.ActiveConnection()).Snapshot(ctx, &pb.SnapshotRequest{})
	if err != nil {
		return nil, err
	}
	first, err := stream.Recv()
	if err != nil {
		return nil, err
	}
	return &Snapshot{Maintenance_SnapshotClient: stream, First: first, rest: first.GetBlob(), remaining: int64(first.GetRemainingBytes()) + checksumBytes}, nil
}

// Bytes returns the size of the file.
func (s *Snapshot) Bytes() int64 {
	return int64(len(s.First.GetBlob())) + int64(s.First.GetRemainingBytes()) + checksumBytes
}

// Read implements io.Reader. It returns io.EOF only after the whole file.
func (s *Snapshot) Read(p []byte) (int, error) {
	for len(s.rest) == 0 {
		m, err := s.Recv()
		switch {
		case err == io.EOF && s.remaining == 0:
			return 0, io.EOF
		case err == io.EOF:
			return 0, fmt.Errorf("the snapshot has ended %d bytes early", s.remaining)
		case err != nil:
			return 0, fmt.Errorf("receive the snapshot: %w", err)
		}
		s.rest, s.remaining = m.GetBlob(), s.remaining-int64(len(m.GetBlob()))
	}
	n := copy(p, s.rest)
	s.rest = s.rest[n:]
	return n, nil
}
