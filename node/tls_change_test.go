package node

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
)

// startLoad writes, reads, and queries and renews a lease through every member until the test ends, without retries. The
// result waits until each member has completed two more rounds.
func (c *tlsCluster) startLoad() (awaitProgress func()) {
	var running sync.WaitGroup
	c.t.Cleanup(running.Wait)
	ctx, rounds := c.t.Context(), map[string]*atomic.Int64{}
	for name := range c.members {
		conn, done := c.dial(name), new(atomic.Int64)
		rounds[name] = done
		renewals, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
		if err != nil {
			c.t.Fatal(err)
		}
		running.Go(func() {
			for ; ctx.Err() == nil; done.Add(1) {
				if err := loadRound(ctx, conn, renewals, []byte(name), done.Load()+1); err != nil && ctx.Err() == nil {
					c.t.Errorf("a request through %s failed: %v", name, err)
					return
				}
			}
		})
	}
	awaitProgress = func() {
		for name, done := range rounds {
			want := done.Load() + 2
			c.wait("requests through "+name, func() error {
				if done.Load() < want {
					return fmt.Errorf("%d rounds", done.Load())
				}
				return nil
			})
		}
	}
	awaitProgress()
	return awaitProgress
}

func loadRound(ctx context.Context, conn *grpc.ClientConn, renewals pb.Lease_LeaseKeepAliveClient, key []byte, version int64) error {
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

func (c *tlsCluster) wantMetric(name, metric string, value int64) {
	c.t.Helper()
	p := fetch(c.t, httpClient(c.clientTLS), "https://"+c.members[name].ports.Metrics.Addr().String()+"/metrics", "")
	_, rest, _ := strings.Cut(p.text, "\n"+metric+" ")
	if got, _, _ := strings.Cut(rest, "\n"); got != fmt.Sprintf("%g", float64(value)) {
		c.t.Errorf("%s of %s is %q, want %d", metric, name, got, value)
	}
}

func (c *tlsCluster) wantScheme(conn *grpc.ClientConn, scheme string) {
	c.t.Helper()
	r, err := pb.NewClusterClient(conn).MemberList(testContext(c.t), &pb.MemberListRequest{})
	if err != nil {
		c.t.Fatal(err)
	}
	for _, m := range r.Members {
		if want := scheme + "://" + c.members[m.Name].ClientAddress(); !slices.Equal(m.ClientURLs, []string{want}) {
			c.t.Errorf("%s is listed with %q, want %s", m.Name, m.ClientURLs, want)
		}
	}
}

// TestMoveToTLSUnderLoad: a plain-text cluster restarts with TLS directories, and then passes through all client modes
// without a failed request (gardener/etcd-druid#886).
func TestMoveToTLSUnderLoad(t *testing.T) {
	c, names := newTLSCluster(t), []string{"a", "b", "c"}
	secure := c.clientTLS
	c.clientTLS = nil
	c.bootstrap(nil, names...)
	c.files[pki.FileClientMode] = []byte("Disable")
	for _, name := range names {
		c.stop(name)
	}
	for _, name := range names {
		cfg := c.configs[name]
		cfg.TLSDir, cfg.AdvertiseClient = c.publish(name), []string{"http://" + cfg.ListenClient}
		c.start(cfg)
	}
	for _, name := range names {
		c.awaitCount(name, 0)
	}
	plain := c.dial("a")
	c.rollOut(map[string][]byte{pki.FileClientMode: []byte("Allow")}, func() { c.wantScheme(plain, "http") })
	if listed := c.status("a").TLS.PlainClients; len(listed) != 1 || listed[0].Address != "127.0.0.1" {
		t.Errorf("the plain-text clients are %+v", listed)
	}
	c.clientTLS = secure
	encrypted, progress := c.dial("a"), c.startLoad()
	c.wantScheme(encrypted, "https")

	c.wantPorts("plain text under Allow", nil, "client", "metrics")
	c.rollOut(map[string][]byte{pki.FileClientMode: []byte("Require")}, progress)
	c.wantPorts("plain text under Require", nil)
	c.wantScheme(encrypted, "https")
	for _, name := range names {
		c.wantMetric(name, `raftsman_tls_plain_connections{port="peer"}`, 0)
		c.wantMetric(name, `raftsman_tls_plain_connections{port="client"}`, 0)
	}

	c.rollOut(map[string][]byte{pki.FileClientMode: []byte("Allow")}, progress)
	c.rollOut(map[string][]byte{pki.FileClientMode: []byte("Disable")}, progress)
	c.wantPorts("plain text under Disable", nil, "client", "metrics")
	c.wantScheme(encrypted, "http")
}

// TestNewRootsNeedNoRestart: both roots are replaced without a failed request (etcd-io/etcd#11555).
func TestNewRootsNeedNoRestart(t *testing.T) {
	c, members, clients := newTLSCluster(t), newAuthority(t, "members"), newAuthority(t, "clients")
	c.bootstrap(c.withTLS, "a", "b", "c")
	progress := c.startLoad()
	c.rollOut(map[string][]byte{pki.FileMemberCA: slices.Concat(c.memberRoot.Cert, members.Cert), pki.FileClientCA: slices.Concat(c.clientRoot.Cert, clients.Cert)}, progress)
	c.renew(members, clients)
	c.rollOut(nil, progress)
	c.rollOut(map[string][]byte{pki.FileMemberCA: members.Cert, pki.FileClientCA: clients.Cert}, progress)

	c.wantPorts("old member", c.memberRoot.holder(memberLeaf))
	c.wantPorts("old operator", c.memberRoot.holder(operatorLeaf))
	c.wantPorts("old client", c.clientRoot.holder(clientLeaf))
	c.wantPorts("new client", c.clientTLS, "client", "metrics")
	c.wantMetric("a", `raftsman_tls_root_expiry_timestamp_seconds{port="peer"}`, members.Certificate.NotAfter.Unix())
	c.wantMetric("a", `raftsman_tls_certificate_expiry_timestamp_seconds{port="client"}`, clients.issueTime.Add(time.Hour).Unix())
}

// TestStartWithExpiredCertificates: the members stay alive, and recover by themselves once their files are renewed.
func TestStartWithExpiredCertificates(t *testing.T) {
	c := newTLSCluster(t)
	c.bootstrap(c.withTLS, "a", "b")
	put(t, pb.NewKVClient(c.dial("a")), "k", "v")
	c.stop("b")
	c.stop("a")
	c.renew(c.memberRoot.expired(), c.clientRoot.expired())
	for _, name := range []string{"a", "b"} {
		c.publish(name)
		c.start(c.configs[name])
	}
	c.wantProbe("/livez", 200, "ok")
	c.wantProbe("/readyz", 503, "failed")
	c.renew(c.memberRoot, c.clientRoot)
	c.publish("a")
	c.publish("b")
	c.awaitCount("a", 1)
}

// TestSnapshotOverTLS: a new member catches up from a snapshot that spans many TLS records.
func TestSnapshotOverTLS(t *testing.T) {
	c := newTLSCluster(t)
	c.bootstrap(func(cfg *Config) { c.withTLS(cfg); cfg.KeepEntries = 8 }, "a")
	conn := c.dial("a")
	c.wait("a compacted log", func() error {
		put(t, pb.NewKVClient(conn), "k", strings.Repeat("v", 32<<10))
		if first := c.status("a").First; first <= 1 {
			return fmt.Errorf("it begins at %d", first)
		}
		return nil
	})
	cfg := c.config("b")
	c.withTLS(&cfg)
	c.start(cfg)
	c.join(pb.NewClusterClient(conn), "b")
	c.awaitSnapshots("b", 1)
	c.awaitEqual()
}
