package main

import (
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"raftsman.dev/node/nodetest"
)

// These tests cover the first start of a member that is used for tests.

// The etcd module of Testcontainers for Node 12.1 waits for a text in the log, and the test then sends its requests.
// The flags are the module's, except that the member listens on loopback.
func TestLogLineForTestcontainers(t *testing.T) {
	t.Chdir(t.TempDir())
	client, peer := nodetest.FreePort(t), nodetest.FreePort(t)
	e := startEtcd(t, fmt.Sprintf(`--name etcd-test
		--initial-advertise-peer-urls http://0.0.0.0:%[2]s --advertise-client-urls http://0.0.0.0:%[1]s
		--listen-peer-urls http://127.0.0.1:%[2]s --listen-client-urls http://127.0.0.1:%[1]s`, client, peer))
	e.await(t, `"status":"SERVING"`)

	conn, err := grpc.NewClient("127.0.0.1:"+client, grpc.WithTransportCredentials(insecure.NewCredentials()))
	nodetest.NoError(t, err)
	defer conn.Close()

	_, err = pb.NewKVClient(conn).Put(nodetest.Context(t), &pb.PutRequest{Key: []byte("k")})
	nodetest.NoError(t, err)
}
