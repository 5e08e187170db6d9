// Package etcdclient connects to an etcd or Raftsman cluster as a client, for backups and migrations.
package etcdclient

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"raftsman.dev/api/pki"
)

// RequestTimeout is the time limit for a unary request.
const RequestTimeout = 5 * time.Second

// Config holds the endpoints and credentials for a cluster.
type Config struct {
	// Endpoints are the members' client URLs.
	Endpoints []string
	// CA, Cert and Key are PEM-encoded. All are optional. An empty file is invalid, because it must not turn TLS off.
	CA, Cert, Key []byte
	// User and Password are sent without a final newline or other padding (see textfile.Value), unless Verbatim is set.
	User, Password string
	Verbatim       bool
}

// Dial returns a client for the given endpoints. The client connects on first use, unless it has to log in, which it
// does immediately. Dial returns an error if there are no endpoints, a certificate or key is invalid, or the login
// fails.
func (c Config) Dial(endpoints ...string) (*clientv3.Client, error) {
	if len(endpoints) == 0 {
		return nil, errors.New("no endpoints: specify the client URLs of the members")
	}
	tlsConfig, err := c.TLS()
	if err != nil {
		return nil, err
	}

	user, password := c.credentials()
	config := clientv3.Config{
		Endpoints:            endpoints,
		TLS:                  tlsConfig,
		Username:             user,
		Password:             password,
		DialKeepAliveTime:    10 * time.Second,
		DialKeepAliveTimeout: 10 * time.Second,
		Logger:               zap.NewNop(),
		// The members decide how large a request may be. The client's own default is 2 MiB.
		MaxCallSendMsgSize: math.MaxInt32,
		// Ignore HTTPS_PROXY, which is meant for the backup bucket. Such a proxy is for external traffic, and cannot
		// reach the members.
		DialOptions: []grpc.DialOption{grpc.WithNoProxy()},
	}
	if c.User != "" {
		config.DialTimeout = RequestTimeout
	}

	client, err := clientv3.New(config)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, c.explainLoginTimeout(err, endpoints)
	}
	return client, c.explainRejection(err)
}

// explainLoginTimeout adds the connection error, if there is one, which etcd's client hides while it waits to log in.
func (c Config) explainLoginTimeout(timeout error, endpoints []string) error {
	client, err := c.anonymous().Dial(endpoints...)
	if err != nil {
		return timeout
	}
	defer client.Close()

	if cause := ConnectionError(context.Background(), client); cause != nil {
		return fmt.Errorf("%w: %w", timeout, cause)
	}
	return timeout
}

// ConnectionError returns the reason why the client cannot connect, such as a failed TLS handshake. It returns nil if
// the client is connected, or if it finds no reason within a second.
func ConnectionError(ctx context.Context, client *clientv3.Client) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	_, err := Status(ctx, client)
	if failure := status.Convert(err); failure.Code() == codes.Unavailable {
		return errors.New(failure.Message())
	}
	return nil
}

// TLS returns the TLS configuration, or nil if there is neither a CA nor a client certificate. It returns an error if a
// certificate or key is invalid.
func (c Config) TLS() (*tls.Config, error) {
	hasCA := c.CA != nil
	hasCertificate := c.Cert != nil || c.Key != nil
	if !hasCA && !hasCertificate {
		return nil, nil
	}

	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if hasCA {
		cas, err := pki.ParseCertificates(c.CA)
		if err != nil {
			return nil, fmt.Errorf("the CA cannot be used: %w: specify PEM certificates", err)
		}
		config.RootCAs = pki.NewPool(cas)
	}
	if hasCertificate {
		pair, err := pki.ParseKeyPair(c.Cert, c.Key)
		if err != nil {
			return nil, fmt.Errorf("the client certificate and its key cannot be used: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

// Member holds the status of one endpoint, or the error from requesting it.
type Member struct {
	Endpoint string
	Status   *pb.StatusResponse
	Err      error
}

// Leads reports whether the member is the leader.
func (m Member) Leads() bool {
	return m.Err == nil && m.Status.GetLeader() == m.Status.GetHeader().GetMemberId()
}

// Members requests the status of all endpoints concurrently, and returns the results in the order of c.Endpoints. If no
// endpoint responds, it returns an error with the reason for each.
func (c Config) Members(ctx context.Context) ([]Member, error) {
	members := make([]Member, len(c.Endpoints))
	var requests sync.WaitGroup
	for i, endpoint := range c.Endpoints {
		requests.Go(func() {
			response, err := c.status(ctx, endpoint)
			members[i] = Member{Endpoint: endpoint, Status: response, Err: err}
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
	if err := c.CheckNotStandby(ctx); err != nil {
		return nil, err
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

// Status requests the status from one of the client's endpoints. Unlike the client's own methods, which wait for a
// connection and hide the connection error, it fails immediately with that error.
func Status(ctx context.Context, client *clientv3.Client) (*pb.StatusResponse, error) {
	return pb.NewMaintenanceClient(client.ActiveConnection()).Status(ctx, &pb.StatusRequest{})
}

// Snapshot is a snapshot file that is being received. Its first message has already arrived.
type Snapshot struct {
	pb.Maintenance_SnapshotClient
	// First is the first message. etcd sends no response header in it.
	First *pb.SnapshotResponse

	// unread holds bytes that have been received, but not yet returned by Read.
	unread []byte
	// remaining is the number of bytes still to be received, including the checksum.
	remaining int64
}

// checksumBytes is the size of the checksum at the end of a snapshot file.
const checksumBytes = 32

// MetadataLinearizable is a gRPC metadata key for snapshot requests. It makes a Raftsman member without a quorum fail
// the request instead of sending a possibly stale state. etcd ignores it.
const MetadataLinearizable = "raftsman-linearizable"

// OpenSnapshot requests a snapshot, and waits for the first message. The stream is canceled when ctx is done. Errors
// come from gRPC, for example if the user lacks the root role. A snapshot from Raftsman is linearizable.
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

// Bytes returns the total size of the snapshot file.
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
