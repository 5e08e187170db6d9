package integration

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/hack/textforms"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/nodetest"
)

func clientEndpoint(cluster *nodetest.Cluster, name string) string {
	return "http://" + cluster.Member(name).ClientAddress()
}

func dialEtcdClient(t *testing.T, config etcdclient.Config, endpoints ...string) *clientv3.Client {
	t.Helper()
	client, err := config.Dial(endpoints...)
	nodetest.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

// Members returns one result for each endpoint, in order. An unreachable endpoint does not hide the other results.
func TestEtcdClientListsMembers(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b")
	down := "http://" + nodetest.FreeAddress(t)
	config := etcdclient.Config{Endpoints: []string{down, clientEndpoint(cluster, "a"), clientEndpoint(cluster, "b")}}

	var members []etcdclient.Member
	var leader string
	nodetest.Eventually(t, "the same member leads before and after the requests", func() (err error) {
		leader = clientEndpoint(cluster, cluster.Leader())
		members, err = config.Members(t.Context())
		nodetest.NoError(t, err)
		if now := clientEndpoint(cluster, cluster.Leader()); now != leader {
			return fmt.Errorf("%s has taken over from %s", now, leader)
		}
		return nil
	})

	if len(members) != len(config.Endpoints) {
		t.Fatalf("Members = %+v, want %d results", members, len(config.Endpoints))
	}
	for i, m := range members {
		if m.Endpoint != config.Endpoints[i] {
			t.Errorf("Endpoint of result %d = %s, want %s", i, m.Endpoint, config.Endpoints[i])
		}
		if failed := m.Err != nil; failed != (m.Endpoint == down) {
			t.Errorf("%s has the error %v, want one only for %s", m.Endpoint, m.Err, down)
		}
		if m.Leads() != (m.Endpoint == leader) {
			t.Errorf("Leads() of %s = %t, want true only for %s", m.Endpoint, m.Leads(), leader)
		}
	}
}

// If no endpoint responds, the error contains the actual cause for each endpoint, rather than a timeout.
func TestEtcdClientReportsErrorOfEachEndpoint(t *testing.T) {
	t.Parallel()
	endpoints := []string{"http://" + nodetest.FreeAddress(t), "http://" + nodetest.FreeAddress(t)}

	_, err := etcdclient.Config{Endpoints: endpoints}.Members(t.Context())
	checkErrorContains(t, "Members", err, "connection refused")
	for _, endpoint := range endpoints {
		checkErrorContains(t, "Members", err, endpoint+": ")
	}
}

func TestEtcdClientRefusesInvalidConfig(t *testing.T) {
	t.Parallel()
	_, err := etcdclient.Config{}.Dial()
	checkErrorContains(t, "Dial without endpoints", err, "no endpoints")

	authority := nodetest.NewAuthority(t, "clients")
	cert, key := authority.Sign(nodetest.ClientLeaf())
	_, otherKey := authority.Sign(nodetest.ClientLeaf())
	const badKeyPair = "certificate and its key cannot be used"
	for name, test := range map[string]struct {
		config etcdclient.Config
		want   string
	}{
		"a path instead of the CA's PEM data": {
			config: etcdclient.Config{CA: []byte("/path/to/ca.crt")},
			want:   "the CA cannot be used: no certificate found",
		},
		"an empty CA file": {etcdclient.Config{CA: []byte{}}, "the CA cannot be used"},
		"a damaged first CA": {
			config: etcdclient.Config{CA: slices.Concat(cert[1:], authority.Cert)},
			want:   "PEM block 1 is truncated or corrupt",
		},
		"a certificate without a key":    {etcdclient.Config{Cert: cert}, badKeyPair},
		"a key without a certificate":    {etcdclient.Config{Key: key}, badKeyPair},
		"the key of another certificate": {etcdclient.Config{Cert: cert, Key: otherKey}, badKeyPair},
	} {
		_, err := test.config.Dial("https://localhost:1")
		checkErrorContains(t, "Dial with "+name, err, test.want)
	}
}

// The client verifies the member's certificate, and presents its own.
func TestEtcdClientWithMutualTLS(t *testing.T) {
	t.Parallel()
	authority := nodetest.NewAuthority(t, "clients")
	cert, key := authority.SignLoopback("both")
	cluster := nodetest.NewCluster(t)
	cluster.BootstrapWithTLS("a", cluster.WriteTLSFiles("a", cert, key, authority), authority.Client(authority))

	config := etcdclient.Config{
		Endpoints: []string{"https://" + cluster.Member("a").ClientAddress()},
		CA:        authority.Cert,
		Cert:      cert,
		Key:       key,
	}
	nodetest.Expect(t, nil)(config.Members(t.Context()))

	for form, ca := range textforms.All(authority.Cert) {
		saved := config
		saved.CA = ca
		saved.Cert = textforms.All(cert)[form]
		saved.Key = textforms.All(key)[form]
		if _, err := saved.Members(t.Context()); err != nil {
			t.Errorf("files in the form %q: %v", form, err)
		}
	}

	config.CA = nodetest.NewAuthority(t, "other").Cert
	_, err := config.Members(t.Context())
	checkErrorContains(t, "Members with another CA", err, "unknown authority")
}

// Credentials work with any padding that a Secret may add. A password that really has padding needs Verbatim.
func TestEtcdClientLogsInWithSavedCredentials(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartAuthCluster(t, nil, "a")
	at := clientEndpoint(cluster.Cluster, "a")

	for form, password := range textforms.All([]byte(nodetest.Password)) {
		if !utf8.Valid(password) {
			continue // neither an environment variable nor a request can hold UTF-16
		}

		user := textforms.All([]byte("root"))[form]
		client, err := etcdclient.Config{User: string(user), Password: string(password)}.Dial(at)
		if err != nil {
			t.Errorf("credentials in the form %q: %v", form, err)
			continue
		}
		nodetest.NoError(t, client.Close())
	}

	root := dialEtcdClient(t, etcdclient.Config{User: "root", Password: nodetest.Password}, at)
	nodetest.Expect(t, nil)(root.UserChangePassword(t.Context(), "u", " padded\n"))
	dialEtcdClient(t, etcdclient.Config{User: "u", Password: " padded\n", Verbatim: true}, at)

	for _, wrong := range []string{"padded", "wrong\n", "\n"} {
		_, err := etcdclient.Config{User: "u", Password: wrong}.Dial(at)
		checkErrorContains(t, "Dial with the password "+wrong, err, "authentication failed")
	}
}

// Only root may request a snapshot. The snapshot arrives in several messages, and has the announced size.
func TestSnapshotRequiresRootAndArrivesComplete(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartAuthCluster(t, nil, "a")
	at := clientEndpoint(cluster.Cluster, "a")

	_, err := etcdclient.Config{User: "root", Password: "wrong"}.Dial(at)
	checkErrorContains(t, "Dial with a wrong password", err, "authentication failed")
	user := dialEtcdClient(t, etcdclient.Config{User: "u", Password: nodetest.Password}, at)
	_, err = etcdclient.OpenSnapshot(t.Context(), user)
	checkErrorContains(t, "OpenSnapshot as an ordinary user", err, "permission denied")

	root := dialEtcdClient(t, etcdclient.Config{User: "root", Password: nodetest.Password}, at)
	for _, key := range []string{"a", "b", "c"} {
		nodetest.Expect(t, nil)(root.Put(t.Context(), key, strings.Repeat(key, 1<<20)))
	}
	snapshot, err := etcdclient.OpenSnapshot(t.Context(), root)
	nodetest.NoError(t, err)
	content, err := io.ReadAll(snapshot)
	nodetest.NoError(t, err)
	if int64(len(content)) != snapshot.Bytes() {
		t.Errorf("received %d bytes, want the announced %d", len(content), snapshot.Bytes())
	}

	path := filepath.Join(t.TempDir(), "snapshot")
	nodetest.NoError(t, os.WriteFile(path, content, 0o600))
	file, err := etcdfile.Open(t.Context(), path, t.TempDir())
	nodetest.NoError(t, err)
	defer file.Close()
	if file.Keys != 3 {
		t.Errorf("the snapshot has %d keys, want 3", file.Keys)
	}
}

// scriptedSnapshot is a fake server that responds to a snapshot request with messages, and then returns err.
type scriptedSnapshot struct {
	pb.UnimplementedMaintenanceServer
	messages []*pb.SnapshotResponse
	err      error
}

func (s *scriptedSnapshot) Snapshot(_ *pb.SnapshotRequest, stream pb.Maintenance_SnapshotServer) error {
	for _, m := range s.messages {
		if err := stream.Send(m); err != nil {
			return err
		}
	}
	return s.err
}

// read starts the server, and reads its snapshot.
func (s *scriptedSnapshot) read(t *testing.T) ([]byte, error) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	nodetest.NoError(t, err)
	server := grpc.NewServer()
	pb.RegisterMaintenanceServer(server, s)
	go func() { _ = server.Serve(listener) }() // ends with Stop
	defer server.Stop()

	client := dialEtcdClient(t, etcdclient.Config{}, "http://"+listener.Addr().String())
	snapshot, err := etcdclient.OpenSnapshot(t.Context(), client)
	nodetest.NoError(t, err)
	return io.ReadAll(snapshot)
}

// A snapshot stream that ends early is an error, even if gRPC reports success.
func TestIncompleteSnapshotIsAnError(t *testing.T) {
	t.Parallel()
	checksum := bytes.Repeat([]byte("s"), 32)
	messages := []*pb.SnapshotResponse{
		{Blob: []byte("abc"), RemainingBytes: 2},
		{RemainingBytes: 2},
		{Blob: []byte("de")},
		{Blob: checksum},
	}

	content, err := (&scriptedSnapshot{messages: messages}).read(t)
	if err != nil || string(content) != "abcde"+string(checksum) {
		t.Errorf("complete snapshot = %q, %v; want abcde and the checksum", content, err)
	}

	// The missing bytes include the 32 bytes of the checksum, which RemainingBytes does not count.
	for want, server := range map[string]*scriptedSnapshot{
		"ended 34 bytes early": {messages: messages[:1]},
		"ended 32 bytes early": {messages: messages[:3]},
		"the member stops":     {messages: messages, err: status.Error(codes.Unavailable, "the member stops")},
	} {
		_, err := server.read(t)
		checkErrorContains(t, "reading an incomplete snapshot", err, want)
	}
}
