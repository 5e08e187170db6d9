package integration

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

func awaitUnready(t *testing.T, cluster *nodetest.Cluster, name string) {
	t.Helper()
	nodetest.Eventually(t, name+" is not ready", func() error {
		if p := cluster.MetricsPage(name, "/readyz"); p.Code != http.StatusServiceUnavailable {
			return fmt.Errorf("/readyz = %d %s, want 503", p.Code, p.Text)
		}
		return nil
	})
}

// A client with all endpoints has a watch on a follower that stops serving. The watch must continue on another member
// without a gap.
func TestUnhealthyMemberSendsClientsAway(t *testing.T) {
	t.Parallel()
	// RejectRequests makes the member fail all requests while it still hears from its peers. Isolate closes its peer
	// connections.
	for name, fail := range map[string]func(*nodetest.Member){
		"others serve": func(m *nodetest.Member) { m.Runner.RejectRequests() },
		"no contact":   func(m *nodetest.Member) { m.Transport.Isolate() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
			unhealthy := cluster.Follower()
			address := cluster.Member(unhealthy).ClientAddress()
			ctx := nodetest.Context(t)

			// Create the watch at the follower, and only then give the client the other endpoints.
			client, err := clientv3.New(clientv3.Config{Endpoints: []string{address}, Logger: zap.NewNop()})
			nodetest.NoError(t, err)
			defer client.Close()
			events := client.Watch(ctx, "k", clientv3.WithCreatedNotify())
			<-events

			var all []string
			for _, m := range cluster.Members() {
				all = append(all, m.ClientAddress())
			}
			client.SetEndpoints(all...)

			fail(cluster.Member(unhealthy))
			awaitUnready(t, cluster, unhealthy)

			// Until the watch has moved, write directly to the leader, because a write on a closing connection may
			// fail.
			version := int64(0)
			nodetest.Eventually(t, "an event from another member", func() error {
				nodetest.Put(t, cluster.KV(cluster.Leader()), "k", "v")
				version++

				r := <-events
				if len(r.Events) != 1 || r.Events[0].Kv.Version != version {
					t.Fatalf("events = %v (error %v), want one event with version %d", r.Events, r.Err(), version)
				}
				if r.Header.MemberId == uint64(cluster.Member(unhealthy).Identity.Member) {
					return fmt.Errorf("version %d came from %s, want it from another member", version, unhealthy)
				}
				return nil
			})
		})
	}
}

// Without a quorum, no other member could serve the clients either, so the member keeps their watches open.
func TestClientsStayWithoutQuorum(t *testing.T) { inVirtualTime(t, testClientsStayWithoutQuorum) }

func testClientsStayWithoutQuorum(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	watch := nodetest.OpenWatch(nodetest.Context(t), t, cluster.Dial("a"))
	watch.Create(&pb.WatchCreateRequest{Key: []byte("k")})

	cluster.Crash("b")
	cluster.Crash("c")
	awaitUnready(t, cluster, "a")
	if u := cluster.Status("a").Unhealthy; u == nil || u.SendsClientsAway {
		t.Fatalf("Unhealthy without a quorum = %+v, want unhealthy with SendsClientsAway false", u)
	}

	cluster.Restart("b")
	cluster.AwaitReady("a", "b")
	nodetest.Put(t, cluster.KV("a"), "k", "v")
	watch.Events(1)
}

// Even with a long election timeout, the readiness probe responds at every moment of a quorum loss, and succeeds again
// afterwards.
func TestReadinessProbeRespondsWithLongElectionTimeout(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		longTimeout := func(cfg *node.Config) {
			cfg.ElectionTimeout = 10 * time.Second
			cfg.HeartbeatInterval = time.Second
		}
		cluster := nodetest.StartCluster(t, longTimeout, "a", "b", "c")
		probeFor := func(seconds int) (code int) {
			for range seconds {
				<-time.After(time.Second)
				code = cluster.MetricsPage("a", "/readyz").Code
			}
			return code
		}

		cluster.Crash("b")
		cluster.Crash("c")
		if code := probeFor(90); code != http.StatusServiceUnavailable {
			t.Errorf("/readyz without a quorum = %d, want 503", code)
		}

		cluster.Restart("b")
		if code := probeFor(60); code != http.StatusOK {
			t.Errorf("/readyz with a quorum = %d, want 200", code)
		}
	})
}

// Both the client port and the metrics port serve the health, version and metrics endpoints, as with etcd.
func TestHealthEndpointsMatchEtcd(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	m := cluster.Member("a")
	for _, port := range []string{m.ClientAddress(), m.MetricsAddress()} {
		for _, x := range []struct {
			path string
			code int
			text string
		}{
			{"/version", 200, `{"etcdserver":"3.7.5","etcdcluster":"3.7.0","storage":"3.7.0"}`},
			{"/health", 200, `{"health":"true","reason":""}`},
			{"/health?serializable=true&exclude=NOSPACE", 200, `{"health":"true","reason":""}`},
			{"/livez", 200, "ok\n"},
			{"/livez?verbose", 200, "[+]serializable_read ok\nok\n"},
			{"/readyz", 200, "ok\n"},
			{"/readyz/non_learner?verbose", 200, "[+]non_learner ok\nok\n"},
			{
				"/readyz?verbose&exclude=linearizable_read&exclude=data_corruption",
				200,
				"[+]serializable_read ok\n[+]non_learner ok\nok\n",
			},
			{"/readyz/nothing", 404, "404 page not found\n"},
		} {
			p := nodetest.Fetch(t, http.DefaultClient, "http://"+port+x.path, "")
			if p.Code != x.code || p.Text != x.text {
				t.Errorf("GET %s = %d %q, want %d %q", x.path, p.Code, p.Text, x.code, x.text)
			}
		}

		p := nodetest.Fetch(t, http.DefaultClient, "http://"+port+"/metrics", "")
		if !strings.Contains(p.Text, "etcd_server_has_leader 1") {
			t.Errorf("/metrics (status %d) does not contain \"etcd_server_has_leader 1\"", p.Code)
		}
	}

	p := nodetest.Fetch(t, http.DefaultClient, "http://"+m.MetricsAddress()+"/v3/kv/range", `{"key":"YQ=="}`)
	if p.Code != http.StatusNotFound {
		t.Errorf("/v3/kv/range on the metrics port = %d %s, want 404", p.Code, p.Text)
	}
}

// The metric counts the linearizable reads of clients. It counts neither serializable reads nor health probes, although
// probes also wait for a read index.
func TestReadMetric(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	client := cluster.KV("a")
	url := "http://" + cluster.Member("a").ClientAddress()

	nodetest.Get(t, client, "k")
	if _, err := client.Range(nodetest.Context(t), &pb.RangeRequest{Key: []byte("k"), Serializable: true}); err != nil {
		t.Fatal(err)
	}
	if p := nodetest.Fetch(t, http.DefaultClient, url+"/health", ""); p.Code != 200 {
		t.Fatalf("/health = %d %s, want 200", p.Code, p.Text)
	}

	if got := cluster.Metric("a", "raftsman_linearizable_reads_total"); got != 1 {
		t.Errorf("%g linearizable reads are counted, want 1", got)
	}
}

// A member without a quorum still serves its local state, and reports why it is not healthy.
func TestPagesWithoutQuorum(t *testing.T) {
	inVirtualTime(t, testPagesWithoutQuorum)
}

func testPagesWithoutQuorum(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a", "b")
	cluster.Stop("b")
	url := "http://" + cluster.Member("a").ClientAddress()

	nodetest.Eventually(t, "no leader", func() error {
		p := nodetest.Fetch(t, cluster.HTTPClient(nil), url+"/health", "")
		if p.Code != 503 || p.Text != `{"health":"false","reason":"RAFT NO LEADER"}`+"\n" {
			return fmt.Errorf("/health = %d %s, want 503 with RAFT NO LEADER", p.Code, p.Text)
		}

		p = nodetest.Fetch(t, cluster.HTTPClient(nil), url+"/readyz", "")
		if p.Code != 503 ||
			!strings.Contains(p.Text, "[-]linearizable_read failed: no leader is known") ||
			!strings.Contains(p.Text, "[+]serializable_read ok\n") {
			return fmt.Errorf("/readyz = %d %s, want 503 with only linearizable_read failing", p.Code, p.Text)
		}
		return nil
	})

	if p := nodetest.Fetch(t, cluster.HTTPClient(nil), url+"/health?serializable=true", ""); p.Code != 200 {
		t.Errorf("/health?serializable=true = %d %s, want 200", p.Code, p.Text)
	}
	if p := nodetest.Fetch(t, cluster.HTTPClient(nil), url+"/readyz?exclude=linearizable_read", ""); p.Code != 200 {
		t.Errorf("/readyz without linearizable_read = %d %s, want 200", p.Code, p.Text)
	}
}

// The leader reports why it cannot connect to a stopped member. That member then restarts with failing DNS lookups, and
// must report them as the cause of its bad health.
func TestStatusReportsDNSFailure(t *testing.T) { inVirtualTime(t, testStatusReportsDNSFailure) }

func testStatusReportsDNSFailure(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	follower := cluster.Follower()
	cluster.Stop(follower)
	nodetest.Eventually(t, "the leader's obstacle", func() error {
		progress := cluster.Status(cluster.Leader()).Progress
		if (progress[0].Obstacle == "") == (progress[1].Obstacle == "") {
			return fmt.Errorf("Progress = %+v, want an Obstacle for exactly one follower", progress)
		}
		return nil
	})

	cfg := cluster.Config(follower)
	cfg.Dial = func(context.Context, string, string) (net.Conn, error) {
		return nil, &net.OpError{Op: "dial", Err: &net.DNSError{IsTimeout: true}}
	}
	cluster.Start(cfg)
	nodetest.Eventually(t, "the member's cause", func() error {
		if u := cluster.Status(follower).Unhealthy; u == nil || !strings.Contains(u.Message, "(DNS lookups fail)") {
			return fmt.Errorf("Unhealthy = %+v, want \"(DNS lookups fail)\"", u)
		}
		return nil
	})
}
