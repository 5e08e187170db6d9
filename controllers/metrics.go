package controllers

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/manager"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/backup"
	"raftsman.dev/controllers/cluster/model"
)

// listTimeout is how long a scrape waits for the cache to sync for one kind.
const listTimeout = 2 * time.Second

// RegisterMetrics registers the operator's metrics, and returns a function that counts a planned step. namespace is the
// operator's namespace, and list is called on every scrape. Managers in the same process share the step counter. It
// returns an error if a metric name is already in use.
func RegisterMetrics(
	registry prometheus.Registerer, namespace string, list func(client.ObjectList) error,
) (func(model.Step), error) {
	steps := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "raftsman_operator_steps_total",
		Help: "Number of steps that the operator has planned.",
	}, []string{"kind", "reason"})
	var already prometheus.AlreadyRegisteredError
	if err := registry.Register(steps); err != nil {
		if !errors.As(err, &already) {
			return nil, fmt.Errorf("register metrics: %w", err)
		}
		steps = already.ExistingCollector.(*prometheus.CounterVec)
	}

	collectors := []prometheus.Collector{newClusterCollector(namespace, list), backup.NewCollector(namespace, list)}
	for _, c := range collectors {
		if err := registry.Register(c); err != nil && !errors.As(err, &already) {
			return nil, fmt.Errorf("register metrics: %w", err)
		}
	}
	return func(s model.Step) { steps.WithLabelValues(s.Kind(), s.Reason).Inc() }, nil
}

// listIfElected returns the function that collectors use to read the cache. It does not copy the objects, so callers
// must not modify them. The function fails unless this replica is the leader, so that replicas do not export duplicate
// series.
func listIfElected(m manager.Manager) func(client.ObjectList) error {
	return func(into client.ObjectList) error {
		select {
		case <-m.Elected():
		default:
			return errors.New("this operator replica is not the leader")
		}

		ctx, cancel := context.WithTimeout(context.Background(), listTimeout)
		defer cancel()
		return m.GetCache().List(ctx, into, client.UnsafeDisableDeepCopy)
	}
}

// clusterCollector is a Prometheus collector for the state of all RaftClusters. It reads the state at every scrape,
// so that deleted RaftClusters leave no metrics behind. Only the elected operator exports it.
type clusterCollector struct {
	// namespace is the operator's namespace. Clusters that another operator manages are exported by that operator.
	namespace string
	list      func(client.ObjectList) error

	conditions, members, disks, active, expiry, plainText, rpo, standby *prometheus.Desc
}

func newClusterCollector(namespace string, list func(client.ObjectList) error) *clusterCollector {
	describe := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, labels, nil)
	}
	return &clusterCollector{
		namespace: namespace,
		list:      list,
		expiry: describe("raftsman_cluster_certificate_expiry_timestamp_seconds",
			"Time at which the first certificate of a RaftCluster expires, by kind: leaf or ca.",
			"namespace", "name", "kind"),
		plainText: describe("raftsman_cluster_plain_text_clients",
			"Number of addresses from which clients connect to a RaftCluster without TLS, at most 32.",
			"namespace", "name"),
		rpo: describe("raftsman_cluster_archive_rpo_seconds",
			"Age of the newest state in the archive of a RaftCluster, at the last observation; +Inf if there is none.",
			"namespace", "name"),
		standby: describe("raftsman_cluster_standby",
			"1 if a RaftCluster is meant to serve no clients, as a standby or before a cut-over; otherwise absent.",
			"namespace", "name"),
		conditions: describe("raftsman_cluster_condition",
			"1 while a condition of a RaftCluster is True, 0 while it is False; absent while it is Unknown.",
			"namespace", "name", "condition"),
		disks: describe("raftsman_cluster_disks",
			"Number of members of a RaftCluster by the state of their disk: ok, filling, low or full.",
			"namespace", "name", "state"),
		active: describe("raftsman_operator_active",
			"1 while this operator is elected and has read the RaftClusters, else absent."),
		members: describe("raftsman_cluster_members",
			"Number of members of a RaftCluster by kind: desired, ready, voter or learner.",
			"namespace", "name", "kind"),
	}
}

// Describe implements prometheus.Collector.
func (c *clusterCollector) Describe(descriptions chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		c.conditions, c.members, c.disks, c.active, c.expiry, c.plainText, c.rpo, c.standby,
	} {
		descriptions <- d
	}
}

// Collect implements prometheus.Collector. It exports nothing if the cache cannot be read.
func (c *clusterCollector) Collect(metrics chan<- prometheus.Metric) {
	clusters := &api.RaftClusterList{}
	if c.list(clusters) != nil {
		return
	}

	metrics <- gauge(c.active, 1)
	for i := range clusters.Items {
		r := &clusters.Items[i]
		if r.HasOtherOperator(c.namespace) {
			continue
		}

		c.collectCluster(r, metrics)
		c.collectTLS(r, metrics)
		if r.Spec.Standby || r.Migrates() {
			metrics <- gauge(c.standby, 1, r.Namespace, r.Name)
		}
		if r.ExpectsArchive() {
			metrics <- gauge(c.rpo, archiveRPO(r.Status.Archive), r.Namespace, r.Name)
		}
	}
}

// archiveRPO returns the age of the newest archived state in seconds. If there is no such state, it returns +Inf, so
// that alerts on the age fire.
func archiveRPO(a *api.ArchiveStatus) float64 {
	lag, known := a.Lag(time.Now())
	if !known {
		return math.Inf(1)
	}
	return lag.Seconds()
}

func (c *clusterCollector) collectTLS(r *api.RaftCluster, metrics chan<- prometheus.Metric) {
	s := r.Status.TLS
	for kind, at := range map[string]*metav1.Time{"leaf": s.CertificateExpirationTime, "ca": s.CAExpirationTime} {
		if at != nil {
			metrics <- gauge(c.expiry, float64(at.Unix()), r.Namespace, r.Name, kind)
		}
	}
	if s.Clients != "" {
		metrics <- gauge(c.plainText, float64(len(s.PlainTextClients)), r.Namespace, r.Name)
	}
}

func (c *clusterCollector) collectCluster(r *api.RaftCluster, metrics chan<- prometheus.Metric) {
	// Reconciling and Stalled are absent from the status unless they are True, so they default to 0.
	values := map[string]float64{api.ConditionReconciling: 0, api.ConditionStalled: 0}
	for _, cond := range r.Status.Conditions {
		switch cond.Status {
		case metav1.ConditionTrue:
			values[cond.Type] = 1
		case metav1.ConditionFalse:
			values[cond.Type] = 0
		}
	}
	for kind, value := range values {
		metrics <- gauge(c.conditions, value, r.Namespace, r.Name, kind)
	}

	counts := map[string]int32{
		"desired": r.DesiredReplicas(),
		"ready":   r.Status.ReadyReplicas,
		"voter":   r.Status.VotingMembers,
		"learner": r.Status.Learners,
	}
	for kind, n := range counts {
		metrics <- gauge(c.members, float64(n), r.Namespace, r.Name, kind)
	}

	disks := map[api.DiskState]int{api.DiskOK: 0, api.DiskFilling: 0, api.DiskLow: 0, api.DiskFull: 0}
	for _, m := range r.Status.Members {
		if m.Disk != "" {
			disks[m.Disk]++
		}
	}
	for state, n := range disks {
		metrics <- gauge(c.disks, float64(n), r.Namespace, r.Name, strings.ToLower(string(state)))
	}
}

func gauge(d *prometheus.Desc, value float64, labels ...string) prometheus.Metric {
	return prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
}
