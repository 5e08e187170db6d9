package health_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"raftsman.dev/node/nodetest"
)

func awaitUnready(t *testing.T, cluster *nodetest.Cluster, name string) {
	t.Helper()
	nodetest.Eventually(t, name+" is not ready", func() error {
		if p := cluster.MetricsPage(name, "/readyz"); p.Code != http.StatusServiceUnavailable {
			return fmt.Errorf("%d %s", p.Code, p.Text)
		}
		return nil
	})
}

// TestUnhealthyMemberSendsClientsAway: a client with all endpoints has a watch on a follower that stops serving. The
// watch continues elsewhere without a gap, and the member still serves its own state.
func TestUnhealthyMemberSendsClientsAway(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*nodetest.Member){
		"others serve": func(m *nodetest.Member) { m.Runner.RejectRequests() },
		"no contact":   func(m *nodetest.Member) { m.Transport.Isolate() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
			sick := cluster.Follower()
			address := cluster.Member(sick).ClientAddress()
			ctx := nodetest.Context(t)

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

			fail(cluster.Member(sick))
			awaitUnready(t, cluster, sick)

			// Until the watch has moved, writes go to the leader: one that meets a closing connection may fail.
			version := int64(0)
			nodetest.Eventually(t, "an event from another member", func() error {
				nodetest.Put(t, cluster.KV(cluster.Leader()), "k", "v")
				version++

				r := <-events
				if len(r.Events) != 1 || r.Events[0].Kv.Version != version {
					t.Fatalf("events %v, want version %d: %v", r.Events, version, r.Err())
				}
				if r.Header.MemberId == uint64(cluster.Member(sick).Identity.Member) {
					return fmt.Errorf("version %d is from %s", version, sick)
				}
				return nil
			})

			if name == "no contact" { // it closes no further connection
				checkRefusals(t, cluster, sick, client)
			}
		})
	}
}

// checkRefusals checks which calls a member refuses, and that a client with all endpoints does not notice.
func checkRefusals(t *testing.T, cluster *nodetest.Cluster, sick string, client *clientv3.Client) {
	t.Helper()
	ctx := nodetest.Context(t)
	const refusals = `raftsman_rejected_requests_total{reason="unhealthy"}`
	before := cluster.Metric(sick, refusals)
	nodetest.Eventually(t, "refused writes", func() error {
		_, err := client.Put(clientv3.WithRequireLeader(ctx), "other", "v")
		nodetest.NoError(t, err)
		if n := cluster.Metric(sick, refusals) - before; n < 3 {
			return fmt.Errorf("%g refusals", n)
		}
		return nil
	})

	for range 3 { // once at each member; only a healthy one gives this answer
		nodetest.Expect(t, rpctypes.ErrAuthNotEnabled)(client.Authenticate(ctx, "user", "password"))
	}

	conn, err := grpc.NewClient(cluster.Member(sick).ClientAddress(),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	nodetest.NoError(t, err)
	defer conn.Close()

	_, err = pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("k")})
	if err == nil || !strings.Contains(err.Error(), sick+" is unhealthy: no leader is known: use another member") {
		t.Errorf("a linearizable read: %v", err)
	}
	for _, what := range []string{"serializable range", "Status", "HashKV"} {
		if _, err := localReads(conn)[what](ctx); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// TestClientsStayWithoutQuorum: no other member could serve them, so their watches stay open.
func TestClientsStayWithoutQuorum(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	watch := nodetest.OpenWatch(nodetest.Context(t), t, cluster.Dial("a"))
	watch.Create(&pb.WatchCreateRequest{Key: []byte("k")})

	cluster.Crash("b")
	cluster.Crash("c")
	awaitUnready(t, cluster, "a")
	if u := cluster.Status("a").Unhealthy; u == nil || u.SendsClientsAway {
		t.Fatalf("health without a quorum: %+v", u)
	}

	cluster.Restart("b")
	cluster.AwaitReady("a", "b")
	nodetest.Put(t, cluster.KV("a"), "k", "v")
	watch.Events(1)
}
