package scenarios

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/kube"
	"raftsman.dev/hack/e2e/lib/load"
)

// install follows docs/get-started/kubernetes.md: it installs the operator, creates a cluster and writes a key.
func (s *suite) install(t *testing.T) {
	c := s.demo()
	s.kubectl(t, "version") // the API server responds
	if _, err := s.k.Run(t.Context(), s.k.Helm, "status", release, "-n", system); err != nil {
		c.runDocs(t, docInstall, "helm ", s.k.Helm+" ", "charts/raftsman", s.chart(),
			"registry.example/raftsman", repository+" --set image.pullPolicy=Never")
	}

	text, err := s.k.Run(t.Context(), s.k.Kubectl, "get", "deployment", "-n", system, "-o",
		"jsonpath={.items[*].status.availableReplicas}")
	if err != nil || text != "1" {
		t.Errorf("helm install --wait returned although the operator is not available: %q %v", text, err)
	}
	if _, err := s.k.Run(t.Context(), s.k.Helm, "test", release, "-n", system, "--timeout", "2m"); err != nil {
		t.Error(err)
	}

	_, missing := s.k.Run(t.Context(), s.k.Kubectl, "get", "raftcluster", name)
	c.runDocs(t, docCreate)
	live := c.get(t)
	if live.Status.VotingMembers != 3 || live.Status.ReadyReplicas != 3 {
		t.Errorf("kubectl wait returned although the cluster is not ready: %s", kube.Brief(live))
	}
	if missing != nil {
		c.requireAnnounced(t)
	} else {
		s.say("  the cluster is from an earlier run: its first statuses are not checked")
	}

	s.kubectl(t, "wait", "--for=condition=Available", "raftcluster/"+name, "--timeout=30s")
	c.oneCluster(t, 3, live.Status.ClusterID)

	c.rollWithoutPauses(t)
	if out := c.runDocs(t, docWrite); !strings.Contains(out, "\nOK\n") {
		t.Errorf("the Pod has not written its key:\n%s", out)
	}
}

// requireAnnounced checks every status that was written. The first must be Reconciling, so that tools do not consider
// the cluster complete. None may be Ready during an operation.
func (c cluster) requireAnnounced(t *testing.T) {
	t.Helper()
	all := slices.DeleteFunc(c.seen.Of(c.namespace, c.name, 0), func(r *api.RaftCluster) bool {
		return len(r.Status.Conditions) == 0
	})
	if len(all) < 3 {
		t.Fatalf("only %d statuses were recorded", len(all))
	}

	for i, r := range all {
		reconciling, ready := condition(r, api.ConditionReconciling), condition(r, api.ConditionReady)
		if i == 0 && reconciling.Status != "True" {
			t.Errorf("the first status is not Reconciling: %s", kube.Brief(r))
		}
		if ready.Status == "True" && (reconciling.Type != "" || r.Status.Operation != nil) {
			t.Errorf("Ready during an operation: %s", kube.Brief(r))
		}
	}
}

// clients uses the cluster from a Pod in another namespace with etcdctl and the Go client: through the Service, and on
// each member's own address, where followers forward writes to the leader.
func (s *suite) clients(t *testing.T) {
	c := s.demo()
	c.awaitReady(t, 3)
	s.client(t)

	etcdctl := func(endpoint string, args ...string) string {
		text, err := c.etcdctl(t.Context(), endpoint, args...)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}

	etcdctl(c.service(), "endpoint", "health", "--cluster") // uses the URLs that the members advertise
	if got := etcdctl(c.service(), "put", "by/etcdctl", "hello"); got != "OK" {
		t.Errorf("etcdctl put: %q", got)
	}
	if got := etcdctl(c.service(), "get", "by/etcdctl", "--print-value-only"); got != "hello" {
		t.Errorf("etcdctl get: %q", got)
	}
	if a := c.doAsRoot(t, load.One{Endpoints: []string{c.service()}, Key: "by/go", Value: "hello"}); a.Error != "" {
		t.Errorf("put with the Go client: %s", a.Error)
	}

	if a := c.doAsRoot(t, load.One{Endpoints: []string{c.service()}, Key: "by/go"}); a.Value != "hello" {
		t.Errorf("get with the Go client: %+v", a)
	}

	before := c.members(t, 3, admin.StatusOptions{})
	for i := range 3 {
		key, value := fmt.Sprintf("at/%d", i), fmt.Sprint("value ", i)
		if a := c.doAsRoot(t, load.One{Endpoints: []string{c.memberURL(i)}, Key: key, Value: value}); a.Error != "" {
			t.Errorf("put at member %d: %s", i, a.Error)
		}

		for j := range 3 {
			if a := c.doAsRoot(t, load.One{Endpoints: []string{c.memberURL(j)}, Key: key}); a.Value != value {
				t.Errorf("get at member %d of what was put at %d: %+v", j, i, a)
			}
		}

		if got := etcdctl(c.memberURL(i), "get", key, "--print-value-only"); got != value {
			t.Errorf("etcdctl get at member %d: %q", i, got)
		}
	}

	leaders := 0
	for i, after := range c.members(t, 3, admin.StatusOptions{}) {
		moved := after.Forwarded - before[i].Forwarded
		switch {
		case after.Role == admin.RoleLeader:
			leaders++
			if moved != 0 {
				t.Errorf("the leader %s forwarded %d writes", after.Name, moved)
			}
		case moved == 0:
			t.Errorf("the follower %s received a write and forwarded none", after.Name)
		}
	}

	if leaders != 1 {
		t.Errorf("%d members report that they are the leader", leaders)
	}
}

// columns compares the output of kubectl get with the status.
func (s *suite) columns(t *testing.T) {
	live := s.demo().awaitReady(t, 3)
	rows := strings.Split(s.kubectl(t, "get", "raft", name, "-o", "wide"), "\n")
	if len(rows) != 2 {
		t.Fatalf("kubectl get raft: %q", rows)
	}

	head, row := strings.Fields(rows[0]), strings.Fields(rows[1])
	head = slices.DeleteFunc(head, func(title string) bool { return title == "LAG" }) // only a standby has a value
	want := map[string]string{
		"NAME":           name,
		"DESIRED":        "3",
		"READY":          "3",
		"LEADER":         live.Status.Leader,
		"VERSION":        s.version,
		"AVAILABLE":      "True",
		"REASON":         api.ReasonQuorumHealthy,
		"AGE":            "",
		"CLUSTERVERSION": clusterVersionOf(s.version),
		"CLUSTERID":      live.Status.ClusterID,
		"LEARNERS":       "0",
		"UPDATED":        "3",
	}
	if len(head) != len(want) || len(row) != len(want) {
		t.Fatalf("columns %v, row %v", head, row)
	}

	for i, column := range head {
		value, known := want[column]
		if !known || (value != "" && row[i] != value) {
			t.Errorf("column %s shows %q, want %q", column, row[i], value)
		}
		s.seen.Note(kube.WordColumn + column)
	}

	if all := s.kubectl(t, "get", "all"); !strings.Contains(all, "raftcluster.raftsman.dev/"+name) {
		t.Errorf("kubectl get all does not list it:\n%s", all)
	}

	var scale struct {
		Status struct {
			Replicas int
			Selector string
		}
	}

	text := s.kubectl(t, "get", "--raw",
		fmt.Sprintf("/apis/%s/namespaces/%s/raftclusters/%s/scale", api.GroupVersion(), home, name))
	if err := json.Unmarshal([]byte(text), &scale); err != nil || scale.Status.Replicas != 3 {
		t.Errorf("the scale subresource: %v %s", err, text)
	}

	pods, err := s.k.Pods(t.Context(), home, scale.Status.Selector)
	if err != nil || len(pods) != 3 {
		t.Errorf("the scale subresource's selector %q finds %d Pods: %v", scale.Status.Selector, len(pods), err)
	}
}

// manifest uninstalls the Helm release, installs the operator from the one-file manifest, and creates a cluster. The
// new operator also manages the cluster that the old one has created.
func (s *suite) manifest(t *testing.T) {
	old := s.demo()
	id := old.awaitReady(t, 3).Status.ClusterID
	file := filepath.Join(s.dir, "install.yaml")
	_, err := s.k.Run(t.Context(), "make", "-C", s.repo, "build-installer", "IMG="+s.image, "DIST="+s.dir)
	if err != nil {
		t.Fatal(err)
	}

	s.uninstall(t)
	old.oneCluster(t, 3, id) // the clusters run without an operator
	s.kubectl(t, "apply", "--server-side", "--force-conflicts", "-f", file)
	s.kubectl(t, "wait", "-n", system, "--for=condition=Available", "deployment", "--all", "--timeout=3m")
	s.client(t)
	c := cluster{suite: s, namespace: "manifest", name: "second"}

	s.apply(t, `apiVersion: v1
kind: Namespace
metadata:
  name: manifest
  labels: {pod-security.kubernetes.io/enforce: restricted}
---
apiVersion: raftsman.dev/v1beta1
kind: RaftCluster
metadata: {name: second, namespace: manifest}
spec: {replicas: 3}
`)

	s.kubectl(t, "wait", "-n", c.namespace, "--for=condition=Ready", "raftcluster/"+c.name, "--timeout=4m")
	if a := c.doAsRoot(t, load.One{Endpoints: []string{c.service()}, Key: "k", Value: "v"}); a.Error != "" {
		t.Errorf("put: %s", a.Error)
	}
	if a := c.doAsRoot(t, load.One{Endpoints: []string{c.service()}, Key: "k"}); a.Value != "v" {
		t.Errorf("get: %+v", a)
	}

	s.kubectl(t, "delete", "raftcluster", "-n", c.namespace, c.name, "--timeout=60s")
	s.awaitNoPods(t, "the Pods of a deleted cluster are gone", c.namespace, "")

	// The new operator manages the old cluster.
	old.resize(t, 5)
	old.oneCluster(t, 5, id)
	old.resize(t, 3)
}
