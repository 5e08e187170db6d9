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
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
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

// Dial returns a client for some of the endpoints. It connects when the client is used, or at once to log in. It
// returns an error if there is no endpoint, if a certificate or key is invalid, or if the login fails.
func (c Config) Dial(endpoints ...string) (*clientv3.Client, error) {
	if len(endpoints) == 0 {
		return nil, errors.New("no endpoints: specify the client URLs of the members")
	}
	tlsConfig, err := c.TLS()
	if err != nil {
		return nil, err
	}

	config := clientv3.Config{
		Endpoints:            endpoints,
		TLS:                  tlsConfig,
		Username:             c.User,
		Password:             c.Password,
		DialKeepAliveTime:    10 * time.Second,
		DialKeepAliveTimeout: 10 * time.Second,
		Logger:               zap.NewNop(),
		// HTTPS_PROXY is set for the bucket. Such a proxy leads out of the network, and cannot reach the members.
		DialOptions: []grpc.DialOption{grpc.WithNoProxy()},
	}
	if c.User != "" {
		config.DialTimeout = RequestTimeout
	}
	return clientv3.New(config)
}

// TLS returns the settings for TLS; nil if there is neither a CA nor a client certificate. It returns an error if a
// certificate or key is invalid.
func (c Config) TLS() (*tls.Config, error) {
	hasCA := len(c.CA) > 0
	hasCertificate := len(c.Cert) > 0 || len(c.Key) > 0
	if !hasCA && !hasCertificate {
		return nil, nil
	}

	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if hasCA {
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(c.CA) {
			return nil, errors.New("the CA contains no PEM certificate: correct it")
		}
	}
	if hasCertificate {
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

// Members requests the status of all endpoints, and returns the results in their order. It returns an error, with the
// reason for each endpoint, if none answers.
func (c Config) Members(ctx context.Context) ([]Member, error) {
	members := make([]Member, len(c.Endpoints))
	var requests sync.WaitGroup
	for i, endpoint := range c.Endpoints {
		requests.Go(func() {
			status, err := c.status(ctx, endpoint)
			members[i] = Member{Endpoint: endpoint, Status: status, Err: err}
		})
	}
	requests.Wait()

	var reasons []string
	for _, m := range members {
		if m.Err == nil {
			return members, nil
		}
		reasons = append(reasons, fmt.Sprintf("%s: %v", m.Endpoint, m.Err))
	}
	return nil, fmt.Errorf("no member reports its status: check the endpoints, the credentials, and that the cluster "+
		"is running; a member that is joining, catching up or unhealthy does not answer, "+
		"and its /readyz reports why: %s", strings.Join(reasons, "; "))
}

func (c Config) status(ctx context.Context, endpoint string) (*pb.StatusResponse, error) {
	client, err := c.Dial(endpoint)
	if err != nil {
		return nil, err
	}
	defer client.Close()

	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	return Status(ctx, client)
}

// Status requests the status of one of a client's endpoints. The client's own methods wait for a connection, and drop
// the reason why there is none. Status fails at once, with that reason.
func Status(ctx context.Context, client *clientv3.Client) (*pb.StatusResponse, error) {
	return pb.NewMaintenanceClient(client.ActiveConnection()).Status(ctx, &pb.StatusRequest{})
}

// Snapshot is the stream of a snapshot file. Its first message has arrived.
type Snapshot struct {
	pb.Maintenance_SnapshotClient
	// First is that message. From etcd it has no header.
	First *pb.SnapshotResponse

	// unread has been received, but not yet returned by Read.
	unread []byte
	// remaining is how many bytes are still to be received, including the checksum.
	remaining int64
}

// checksumBytes is the size of the checksum at the end of a snapshot file.
const checksumBytes = 32

// MetadataLinearizable in a snapshot request makes a Raftsman member fail without a quorum, instead of sending a state
// that may be outdated. etcd ignores it.
const MetadataLinearizable = "raftsman-linearizable"

// OpenSnapshot requests a snapshot, and waits for its first message. The stream ends with ctx. Errors come from
// gRPC, for example if the user lacks the role root. From Raftsman, the snapshot is linearizable.
func OpenSnapshot(ctx context.Context, c *clientv3.Client) (*Snapshot, error) {
	ctx = metadata.AppendToOutgoingContext(ctx, MetadataLinearizable, "true")
	stream, err := pb.NewMaintenanceClient(c.ActiveConnection()).Snapshot(ctx, &pb.SnapshotRequest{})
	if err != nil {
		return nil, err
	}
	first, err := stream.Recv()
	if err != nil {
		return nil, err
	}

	return &Snapshot{
		Maintenance_SnapshotClient: stream,
		First:                      first,
		unread:                     first.GetBlob(),
		remaining:                  int64(first.GetRemainingBytes()) + checksumBytes,
	}, nil
}

// Bytes returns the size of the file.
func (s *Snapshot) Bytes() int64 {
	return int64(len(s.First.GetBlob())) + int64(s.First.GetRemainingBytes()) + checksumBytes
}

// Read implements io.Reader. It returns io.EOF only after the whole file, and another error if the stream fails or
// ends early.
func (s *Snapshot) Read(p []byte) (int, error) {
	for len(s.unread) == 0 {
		if err := s.receive(); err != nil {
			return 0, err
		}
	}

	n := copy(p, s.unread)
	s.unread = s.unread[n:]
	return n, nil
}

// receive waits for the next message.
func (s *Snapshot) receive() error {
	m, err := s.Recv()
	ended := errors.Is(err, io.EOF)
	switch {
	case ended && s.remaining == 0:
		return io.EOF
	case ended:
		return fmt.Errorf("the snapshot has ended %d bytes early", s.remaining)
	case err != nil:
		return fmt.Errorf("receive the snapshot: %w", err)
	}

	s.unread = m.GetBlob()
	s.remaining -= int64(len(s.unread))
	return nil
}
