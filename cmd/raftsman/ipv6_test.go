package main

import (
	"fmt"
	"net"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"raftsman.dev/node/nodetest"
)

// Three members that listen only on ::1 must form a cluster, in which each member sees the others' writes.
func TestClusterOverIPv6(t *testing.T) {
	probe, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		t.Skipf("NOT RUN: this machine has no IPv6 loopback address: %v", err)
	}
	nodetest.NoError(t, probe.Close())

	t.Chdir(t.TempDir())
	address := func() string { return net.JoinHostPort("::1", nodetest.FreePort(t)) }
	peers := []string{address(), address(), address()}
	clients := []string{address(), address(), address()}
	cluster := fmt.Sprintf("m0=http://%s,m1=http://%s,m2=http://%s", peers[0], peers[1], peers[2])

	const flags = "-name m%d -listen-client-urls http://%s -listen-peer-urls http://%s -initial-cluster %s"
	members := make([]*runningEtcd, len(peers))
	for i := range members {
		members[i] = startEtcd(t, fmt.Sprintf(flags, i, clients[i], peers[i], cluster))
	}

	for i, member := range members {
		member.await(t, readyLine)
		conn, err := grpc.NewClient(clients[i], grpc.WithTransportCredentials(insecure.NewCredentials()))
		nodetest.NoError(t, err)
		t.Cleanup(func() { _ = conn.Close() })

		put, err := pb.NewKVClient(conn).Put(nodetest.Context(t), &pb.PutRequest{Key: []byte("key"), PrevKv: true})
		nodetest.NoError(t, err)
		if got := put.GetPrevKv().GetVersion(); got != int64(i) {
			t.Errorf("member m%d has seen %d earlier writes, want %d", i, got, i)
		}
	}
}
