package integration

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"raftsman.dev/api/pki"
	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

// These tests change the TLS files of running members. TLSCluster.RollOut does that as the operator does: one member at
// a time reloads the changed files, and a callback runs after each member.

// startTLSLoad writes, reads, and queries and renews a lease through every member until the test ends, without retries.
// The returned function waits until each member has completed two more rounds.
func startTLSLoad(t *testing.T, cluster *nodetest.TLSCluster) (awaitProgress func()) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	ctx := t.Context()
	rounds := map[string]*atomic.Int64{}
	for name := range cluster.Members() {
		conn := cluster.Dial(name)
		done := new(atomic.Int64)
		rounds[name] = done
		renewals, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
		nodetest.NoError(t, err)

		running.Go(func() {
			for ; ctx.Err() == nil; done.Add(1) {
				err := tlsLoadRound(ctx, conn, renewals, []byte(name), done.Load()+1)
				if err != nil && ctx.Err() == nil {
					t.Errorf("a request through %s failed: %v", name, err)
					return
				}
			}
		})
	}

	awaitProgress = func() {
		for name, done := range rounds {
			want := done.Load() + 2
			nodetest.Eventually(t, "requests through "+name, func() error {
				if done.Load() < want {
					return fmt.Errorf("%d rounds completed, want %d", done.Load(), want)
				}
				return nil
			})
		}
	}

	awaitProgress()
	return awaitProgress
}

// tlsLoadRound is one round of startTLSLoad. It puts key, checks that the key then has the given version, and sends two
// requests that a follower forwards to the leader. They work although lease 1 does not exist.
func tlsLoadRound(
	ctx context.Context,
	conn *grpc.ClientConn,
	renewals pb.Lease_LeaseKeepAliveClient,
	key []byte,
	version int64,
) error {
	kv := pb.NewKVClient(conn)
	if _, err := kv.Put(ctx, &pb.PutRequest{Key: key}); err != nil {
		return err
	}
	if r, err := kv.Range(ctx, &pb.RangeRequest{Key: key}); err != nil || r.Kvs[0].Version != version {
		return fmt.Errorf("read after write %d: %v, %w", version, r, err)
	}
	if err := renewals.Send(&pb.LeaseKeepAliveRequest{ID: 1}); err != nil {
		return err
	}

	if _, err := renewals.Recv(); err != nil {
		return err
	}

	_, err := pb.NewLeaseClient(conn).LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: 1})
	return err
}

func checkMetric(t *testing.T, cluster *nodetest.TLSCluster, name, metric string, value int64) {
	t.Helper()
	if got := cluster.Metric(name, metric); got != float64(value) {
		t.Errorf("%s of %s is %g, want %d", metric, name, got, value)
	}
}

// checkClientURLScheme checks that MemberList on conn shows the client URLs of all members with the scheme.
func checkClientURLScheme(t *testing.T, cluster *nodetest.TLSCluster, conn *grpc.ClientConn, scheme string) {
	t.Helper()
	r, err := pb.NewClusterClient(conn).MemberList(nodetest.Context(t), &pb.MemberListRequest{})
	nodetest.NoError(t, err)
	for _, m := range r.Members {
		want := scheme + "://" + cluster.Member(m.Name).ClientAddress()
		if !slices.Equal(m.ClientURLs, []string{want}) {
			t.Errorf("%s is listed with %q, want %s", m.Name, m.ClientURLs, want)
		}
	}
}

// A plaintext cluster restarts with TLS directories, and then passes through all client TLS modes (Disable, Allow and
// Require) without a failed request (gardener/etcd-druid#886).
func TestMoveToTLSUnderLoad(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewTLSCluster(t)
	names := []string{"a", "b", "c"}
	secure := cluster.ClientTLS
	cluster.ClientTLS = nil
	cluster.Bootstrap(nil, names...)

	// Restart with TLS directories. In the mode Disable, clients still use plain text.
	cluster.Files[pki.FileClientMode] = []byte("Disable")
	cluster.Stop(names...)
	for _, name := range names {
		cfg := cluster.Config(name)
		cfg.TLSDir = cluster.Publish(name)
		cfg.AdvertiseClient = []string{"http://" + cfg.ListenClient}
		cluster.Start(cfg)
	}
	for _, name := range names {
		cluster.AwaitKeyCount(name, 0)
	}

	// Allow accepts both. A plaintext client is given http URLs, and the status lists it as one that has yet to move.
	plain := cluster.Dial("a")
	cluster.RollOut(map[string][]byte{pki.FileClientMode: []byte("Allow")}, func() {
		checkClientURLScheme(t, cluster, plain, "http")
	})
	if listed := cluster.Status("a").TLS.PlainClients; len(listed) != 1 || listed[0].Address != "127.0.0.1" {
		t.Errorf("PlainClients = %+v, want only 127.0.0.1", listed)
	}

	// A TLS client is given https URLs. From here on, a load over TLS must never fail.
	cluster.ClientTLS = secure
	encrypted := cluster.Dial("a")
	progress := startTLSLoad(t, cluster)
	checkClientURLScheme(t, cluster, encrypted, "https")

	// Require locks out plain text, and closes the remaining plaintext connections.
	checkOnlyPortsServe(t, cluster, "plain text under Allow", nil, "client", "metrics")
	cluster.RollOut(map[string][]byte{pki.FileClientMode: []byte("Require")}, progress)
	checkNoPortServes(t, cluster, "plain text under Require", nil)
	checkClientURLScheme(t, cluster, encrypted, "https")
	for _, name := range names {
		checkMetric(t, cluster, name, `raftsman_tls_plain_connections{port="peer"}`, 0)
		checkMetric(t, cluster, name, `raftsman_tls_plain_connections{port="client"}`, 0)
	}

	// Go back to Disable, which must not break the open TLS connections of the load.
	cluster.RollOut(map[string][]byte{pki.FileClientMode: []byte("Allow")}, progress)
	cluster.RollOut(map[string][]byte{pki.FileClientMode: []byte("Disable")}, progress)
	checkOnlyPortsServe(t, cluster, "plain text under Disable", nil, "client", "metrics")
	checkClientURLScheme(t, cluster, encrypted, "http")
}

// The operator replaces both CAs without a restart and without a failed request (etcd-io/etcd#11555).
func TestNewCAsNeedNoRestart(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewTLSCluster(t)
	members := nodetest.NewAuthority(t, "members")
	clients := nodetest.NewAuthority(t, "clients")
	cluster.Files[pki.FileClientGrants] = pki.Grants{Series: "operator"}.Encode()
	cluster.Bootstrap(cluster.WithTLS, "a", "b", "c")
	progress := startTLSLoad(t, cluster)

	// Trust both the old and the new CAs, switch to new certificates, and then drop the old CAs.
	cluster.RollOut(map[string][]byte{
		pki.FileMemberCA: slices.Concat(cluster.MemberCA.Cert, members.Cert),
		pki.FileClientCA: slices.Concat(cluster.ClientCA.Cert, clients.Cert),
	}, progress)
	cluster.Renew(members, clients)
	cluster.RollOut(nil, progress)
	cluster.RollOut(map[string][]byte{pki.FileMemberCA: members.Cert, pki.FileClientCA: clients.Cert}, progress)

	// Only the new certificates work now, and the metrics show their expiry times.
	checkNoPortServes(t, cluster, "old member", cluster.MemberCA.Presenting(nodetest.MemberLeaf()))
	checkNoPortServes(t, cluster, "old operator", cluster.MemberCA.Presenting(nodetest.OperatorLeaf()))
	checkNoPortServes(t, cluster, "old client", cluster.ClientCA.Presenting(nodetest.ClientLeaf()))
	checkOnlyPortsServe(t, cluster, "new client", cluster.ClientTLS, "client", "metrics")
	checkMetric(t, cluster, "a", `raftsman_tls_ca_expiry_timestamp_seconds{port="peer"}`,
		members.Certificate.NotAfter.Unix())
	checkMetric(t, cluster, "a", `raftsman_tls_certificate_expiry_timestamp_seconds{port="client"}`,
		clients.IssueTime.Add(time.Hour).Unix())
}

// This test follows "Replace the CAs" in docs/guides/standalone.md. A connection with an old, stolen certificate works
// until the last step. Clients with a new certificate are not affected by that step.
func TestReplacingCAsDisconnectsThief(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewTLSCluster(t)
	clients := nodetest.NewAuthority(t, "clients")
	cluster.Bootstrap(cluster.WithTLS, "a")

	thief := cluster.Dial("a")
	renewals, err := pb.NewLeaseClient(thief).LeaseKeepAlive(nodetest.Context(t))
	nodetest.NoError(t, err)
	useStream := func() error {
		_ = renewals.Send(&pb.LeaseKeepAliveRequest{ID: 1}) // Recv returns the reason
		_, err := renewals.Recv()
		return err
	}
	requireStream := func() { nodetest.NoError(t, useStream()) }

	// Trust both CAs, and switch to new certificates. The thief's stream still works. Then drop the old CA, under a
	// load that uses a new certificate.
	both := slices.Concat(cluster.ClientCA.Cert, clients.Cert)
	cluster.RollOut(map[string][]byte{pki.FileClientCA: both}, requireStream)
	cluster.Renew(cluster.MemberCA, clients)
	cluster.RollOut(nil, requireStream)
	cluster.RollOut(map[string][]byte{pki.FileClientCA: clients.Cert}, startTLSLoad(t, cluster))

	if useStream() == nil {
		t.Error("the stream with the old certificate still works, want it closed")
	}
	put := &pb.PutRequest{Key: []byte("k")}
	if _, err := pb.NewKVClient(thief).Put(nodetest.Context(t), put, grpc.WaitForReady(false)); err == nil {
		t.Error("Put with the old certificate succeeded, want an error")
	}
}

// Members that start with expired certificates stay alive, and recover by themselves once their files are renewed.
func TestStartWithExpiredCertificates(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewTLSCluster(t)
	cluster.Bootstrap(cluster.WithTLS, "a", "b")
	nodetest.Put(t, cluster.KV("a"), "k", "v")
	cluster.Stop("b", "a")

	cluster.Renew(cluster.MemberCA.Expired(), cluster.ClientCA.Expired())
	for _, name := range []string{"a", "b"} {
		cluster.Publish(name)
		cluster.Restart(name)
	}

	checkProbe(t, cluster, "/livez", 200, "ok")
	checkProbe(t, cluster, "/readyz", 503, "failed")

	cluster.Renew(cluster.MemberCA, cluster.ClientCA)
	cluster.Publish("a")
	cluster.Publish("b")
	cluster.AwaitKeyCount("a", 1)
}

// A new member catches up from a snapshot that spans many TLS records.
func TestSnapshotOverTLS(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewTLSCluster(t)
	cluster.Bootstrap(func(cfg *node.Config) {
		cluster.WithTLS(cfg)
		cfg.KeepEntries = 8
	}, "a")
	conn := cluster.Dial("a")

	nodetest.Eventually(t, "a compacted log", func() error {
		nodetest.Put(t, pb.NewKVClient(conn), "k", strings.Repeat("v", 32<<10))
		if first := cluster.Status("a").First; first <= 1 {
			return fmt.Errorf("first log index = %d, want more than 1", first)
		}
		return nil
	})

	cfg := cluster.NewConfig("b")
	cluster.WithTLS(&cfg)
	cluster.Start(cfg)
	cluster.Join(pb.NewClusterClient(conn), "b")
	cluster.AwaitSnapshots("b", 1)
	cluster.AwaitEqual()
}
