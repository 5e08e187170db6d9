package controllers

import (
	"bytes"
	"context"
	"os"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/manager"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// fakeCache is a cache that contains the given RaftClusters.
type fakeCache struct {
	cache.Cache
	items []api.RaftCluster
}

func (f *fakeCache) List(_ context.Context, into client.ObjectList, _ ...client.ListOption) error {
	into.(*api.RaftClusterList).Items = f.items
	return nil
}

// fakeManager is a manager that becomes the leader when elected is closed.
type fakeManager struct {
	manager.Manager
	objects *fakeCache
	elected chan struct{}
}

func (c fakeManager) GetCache() cache.Cache    { return c.objects }
func (c fakeManager) Elected() <-chan struct{} { return c.elected }

func TestClusterMetrics(t *testing.T) {
	r := api.RaftCluster{ObjectMeta: metav1.ObjectMeta{Namespace: "a", Name: "demo"}}
	r.Status.ReadyReplicas, r.Status.VotingMembers = 2, 3
	r.Status.Conditions = []metav1.Condition{
		{Type: api.ConditionReady, Status: metav1.ConditionFalse},
		{Type: api.ConditionAvailable, Status: metav1.ConditionUnknown},
		{Type: api.ConditionReconciling, Status: metav1.ConditionTrue},
	}

	r.Status.Members = []api.MemberStatus{
		{Name: "demo-0", Disk: api.DiskOK},
		{Name: "demo-1", Disk: api.DiskFilling},
		{Name: "demo-2"},
	}

	r.Status.TLS = api.TLSStatus{
		Clients:                   api.TLSAllow,
		PlainTextClients:          []string{"192.0.2.1"},
		CertificateExpirationTime: new(metav1.Unix(100, 0)),
		CAExpirationTime:          new(metav1.Unix(900, 0)),
	}

	r.Spec.Backup = &api.BackupSpec{} // archiving is enabled, but nothing is restorable yet

	// A cluster that another operator manages must not be exported.
	r.Status.OperatorNamespace = "own"
	other := r
	other.Name = "not-exported"
	other.Status.OperatorNamespace = "other"

	objects, elected := &fakeCache{items: []api.RaftCluster{r, other}}, make(chan struct{})
	c := newClusterCollector("own", listIfElected(fakeManager{objects: objects, elected: elected}))
	if n := testutil.CollectAndCount(c); n != 0 {
		t.Errorf("before the election: exported %d metrics, want 0", n)
	}

	close(elected)
	want, err := os.ReadFile("testdata/metrics.txt")
	if err != nil {
		t.Fatal(err)
	}
	if err := testutil.CollectAndCompare(c, bytes.NewReader(want)); err != nil {
		t.Errorf("the metrics differ from testdata/metrics.txt: %v", err)
	}

	objects.items = nil
	if n := testutil.CollectAndCount(c); n != 1 {
		t.Errorf("after deleting the RaftClusters: exported %d metrics, want only raftsman_operator_active", n)
	}
}

func TestTwoManagersShareTheCounter(t *testing.T) {
	registry := prometheus.NewPedanticRegistry()
	for range 2 {
		steps, err := RegisterMetrics(registry, "own", listIfElected(fakeManager{}))
		if err != nil {
			t.Fatal(err)
		}
		steps(model.Step{Action: model.None{}, Reason: api.ReasonQuorumHealthy})
	}

	want := `
# HELP raftsman_operator_steps_total Number of steps that the operator has planned.
# TYPE raftsman_operator_steps_total counter
raftsman_operator_steps_total{kind="None",reason="QuorumHealthy"} 2
`

	if err := testutil.GatherAndCompare(registry, strings.NewReader(want)); err != nil {
		t.Error(err)
	}
}
