package health_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/nodetest"
)

// TestPages: both the client port and the metrics port serve probes and monitoring tools, as with etcd.
func TestPages(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	m := cluster.Member("a")
	for _, port := range []string{m.ClientAddress(), m.MetricsAddress()} {
		for _, x := range []struct {
			path string
			code int
			text string
		}{
			{"/version", 200, `{"etcdserver":"3.7.3","etcdcluster":"3.7.0","storage":"3.7.0"}`},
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
				t.Errorf("%s: %d %q, want %d %q", x.path, p.Code, p.Text, x.code, x.text)
			}
		}

		p := nodetest.Fetch(t, http.DefaultClient, "http://"+port+"/metrics", "")
		if !strings.Contains(p.Text, "etcd_server_has_leader 1") {
			t.Errorf("/metrics: %d", p.Code)
		}
	}

	p := nodetest.Fetch(t, http.DefaultClient, "http://"+m.MetricsAddress()+"/v3/kv/range", `{"key":"YQ=="}`)
	if p.Code != http.StatusNotFound {
		t.Errorf("the metrics port serves keys: %d %s", p.Code, p.Text)
	}
}

// TestReadMetric: the metric counts linearizable reads of clients, but neither serializable reads nor probes, which
// wait too.
func TestReadMetric(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	client := cluster.KV("a")
	url := "http://" + cluster.Member("a").ClientAddress()

	nodetest.Get(t, client, "k")
	if _, err := client.Range(nodetest.Context(t), &pb.RangeRequest{Key: []byte("k"), Serializable: true}); err != nil {
		t.Fatal(err)
	}
	if p := nodetest.Fetch(t, http.DefaultClient, url+"/health", ""); p.Code != 200 {
		t.Fatalf("/health: %d %s", p.Code, p.Text)
	}

	if got := cluster.Metric("a", "raftsman_linearizable_reads_total"); got != 1 {
		t.Errorf("%g linearizable reads are counted, want 1", got)
	}
}

// TestPagesWithoutQuorum: a member without a quorum still serves its own state, and reports why it is not healthy.
func TestPagesWithoutQuorum(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b")
	cluster.Stop("b")
	url := "http://" + cluster.Member("a").ClientAddress()

	nodetest.Eventually(t, "no leader", func() error {
		p := nodetest.Fetch(t, http.DefaultClient, url+"/health", "")
		if p.Code != 503 || p.Text != `{"health":"false","reason":"RAFT NO LEADER"}`+"\n" {
			return fmt.Errorf("%d %s", p.Code, p.Text)
		}

		p = nodetest.Fetch(t, http.DefaultClient, url+"/readyz", "")
		if p.Code != 503 ||
			!strings.Contains(p.Text, "[-]linearizable_read failed: no leader is known\n") ||
			!strings.Contains(p.Text, "[+]serializable_read ok\n") {
			return fmt.Errorf("%d %s", p.Code, p.Text)
		}
		return nil
	})

	if p := nodetest.Fetch(t, http.DefaultClient, url+"/health?serializable=true", ""); p.Code != 200 {
		t.Errorf("/health?serializable=true: %d %s", p.Code, p.Text)
	}
	if p := nodetest.Fetch(t, http.DefaultClient, url+"/readyz?exclude=linearizable_read", ""); p.Code != 200 {
		t.Errorf("/readyz without linearizable_read: %d %s", p.Code, p.Text)
	}
}
