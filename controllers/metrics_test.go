package controllers

import (
	"context"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1alpha1"
	"raftsman.dev/controllers/cluster/plan"
)

// found is a source with the given RaftClusters.
type found struct{ items []api.RaftCluster }

func (f *found) clusters(context.Context) []api.RaftCluster { return f.items }
func (f *found) watched() map[string]float64                { return map[string]float64{"a": 1, "gone": 0} }

func TestCensus(t *testing.T) {
	r := api.RaftCluster{ObjectMeta: metav1.ObjectMeta{Namespace: "a", Name: "demo"}}
	r.Status.ReadyReplicas, r.Status.VotingMembers = 2, 3
	r.Status.Conditions = []metav1.Condition{{Type: api.ConditionReady, Status: metav1.ConditionFalse}, {Type: api.ConditionReconciling, Status: metav1.ConditionTrue}}
	r.Status.Members = []api.MemberStatus{{Name: "demo-0", Disk: "ok"}, {Name: "demo-1", Disk: "filling"}, {Name: "demo-2"}}
	r.Status.TLS = api.TLSStatus{
		Clients: api.TLSAllow, PlainTextClients: []string{"192.0.2.1"}, CertificatesExpireAt: new(metav1.Unix(100, 0)), RootsExpireAt: new(metav1.Unix(900, 0)),
	}
	objects, elected := &found{items: []api.RaftCluster{r}}, make(chan struct{})
	c := newClusterCollector(objects, elected)
	if n := testutil.CollectAndCount(c); n != 0 {
		t.Errorf("an operator that is not elected exports %d metrics", n)
	}
	close(elected)
	want := `
# HELP raftsman_cluster_certificate_expiry_timestamp_seconds Time at which the first certificate of a RaftCluster expires, by kind: leaf or root.
# TYPE raftsman_cluster_certificate_expiry_timestamp_seconds gauge
raftsman_cluster_certificate_expiry_timestamp_seconds{kind="leaf",name="demo",namespace="a"} 100
raftsman_cluster_certificate_expiry_timestamp_seconds{kind="root",name="demo",namespace="a"} 900
# HELP raftsman_cluster_plain_text_clients Number of addresses from which clients connect to a RaftCluster without TLS, at most 32.
# TYPE raftsman_cluster_plain_text_clients gauge
raftsman_cluster_plain_text_clients{name="demo",namespace="a"} 1
# HELP raftsman_cluster_condition 1 while a condition of a RaftCluster is True, else 0.
# TYPE raftsman_cluster_condition gauge
raftsman_cluster_condition{condition="Ready",name="demo",namespace="a"} 0
raftsman_cluster_condition{condition="Reconciling",name="demo",namespace="a"} 1
raftsman_cluster_condition{condition="Stalled",name="demo",namespace="a"} 0
# HELP raftsman_cluster_disks Number of members of a RaftCluster by the state of their disk: ok, filling, low or full.
# TYPE raftsman_cluster_disks gauge
raftsman_cluster_disks{name="demo",namespace="a",state="filling"} 1
raftsman_cluster_disks{name="demo",namespace="a",state="full"} 0
raftsman_cluster_disks{name="demo",namespace="a",state="low"} 0
raftsman_cluster_disks{name="demo",namespace="a",state="ok"} 1
# HELP raftsman_cluster_members Number of members of a RaftCluster by kind: desired, ready, voter or learner.
# TYPE raftsman_cluster_members gauge
raftsman_cluster_members{kind="desired",name="demo",namespace="a"} 3
raftsman_cluster_members{kind="learner",name="demo",namespace="a"} 0
raftsman_cluster_members{kind="ready",name="demo",namespace="a"} 2
raftsman_cluster_members{kind="voter",name="demo",namespace="a"} 3
# HELP raftsman_operator_namespace_watched 1 for a namespace whose RaftClusters the operator manages, 0 for one that it cannot read: status there is out of date. An empty name stands for all namespaces.
# TYPE raftsman_operator_namespace_watched gauge
raftsman_operator_namespace_watched{namespace="a"} 1
raftsman_operator_namespace_watched{namespace="gone"} 0
`
	if err := testutil.CollectAndCompare(c, strings.NewReader(want)); err != nil {
		t.Error(err)
	}
	objects.items = nil
	if n := testutil.CollectAndCount(c); n != 2 {
		t.Errorf("%d metrics are exported after the RaftCluster was deleted", n)
	}
}

func TestTwoManagersShareTheCounter(t *testing.T) {
	registry := prometheus.NewPedanticRegistry()
	for range 2 {
		steps, err := register(registry, newClusterCollector(&found{}, make(chan struct{})))
		if err != nil {
			t.Fatal(err)
		}
		steps(plan.Step{Action: plan.None{}, Reason: api.ReasonQuorumHealthy})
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
