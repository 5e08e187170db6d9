package controllers

import (
	"errors"
	"fmt"
	"iter"
	"math"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/plan"
)

// register adds the operator's own metrics to a registry. If another manager of the same process has already done so,
// they share its counter.
func register(registry prometheus.Registerer, collectors ...prometheus.Collector) (func(plan.Step), error) {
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

	for _, c := range collectors {
		if err := registry.Register(c); err != nil && !errors.As(err, &already) {
			return nil, fmt.Errorf("register metrics: %w", err)
		}
	}
	return func(s plan.Step) { steps.WithLabelValues(s.Kind(), s.Reason).Inc() }, nil
}

// source provides the data of a clusterCollector.
type source interface {
	clusters() iter.Seq[*api.RaftCluster]
	watched() map[string]float64
}

// clusterCollector is a Prometheus collector for the state of all RaftClusters. It reads the state at every scrape,
// so that deleted RaftClusters leave no metrics behind. Only the elected operator exports it.
type clusterCollector struct {
	source  source
	elected <-chan struct{}

	conditions, members, disks, namespaces, expiry, plainText, rpo *prometheus.Desc
}

func newClusterCollector(from source, elected <-chan struct{}) *clusterCollector {
	describe := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, labels, nil)
	}
	return &clusterCollector{
		source:  from,
		elected: elected,
		expiry: describe("raftsman_cluster_certificate_expiry_timestamp_seconds",
			"Time at which the first certificate of a RaftCluster expires, by kind: leaf or root.",
			"namespace", "name", "kind"),
		plainText: describe("raftsman_cluster_plain_text_clients",
			"Number of addresses from which clients connect to a RaftCluster without TLS, at most 32.",
			"namespace", "name"),
		rpo: describe("raftsman_cluster_archive_rpo_seconds",
			"Age of the newest state in the archive of a RaftCluster, at the last observation; +Inf if there is none.",
			"namespace", "name"),
		conditions: describe("raftsman_cluster_condition",
			"1 while a condition of a RaftCluster is True, else 0.",
			"namespace", "name", "condition"),
		disks: describe("raftsman_cluster_disks",
			"Number of members of a RaftCluster by the state of their disk: ok, filling, low or full.",
			"namespace", "name", "state"),
		namespaces: describe("raftsman_operator_namespace_watched",
			"1 for a namespace whose RaftClusters the operator manages, 0 for one that it cannot read: "+
				"status there is out of date. An empty name stands for all namespaces.",
			"namespace"),
		members: describe("raftsman_cluster_members",
			"Number of members of a RaftCluster by kind: desired, ready, voter or learner.",
			"namespace", "name", "kind"),
	}
}

// Describe implements prometheus.Collector.
func (c *clusterCollector) Describe(descriptions chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{c.conditions, c.members, c.disks, c.namespaces, c.expiry, c.plainText, c.rpo} {
		descriptions <- d
	}
}

// Collect implements prometheus.Collector. It reads from the cache and omits what the cache cannot provide.
func (c *clusterCollector) Collect(metrics chan<- prometheus.Metric) {
	select {
	case <-c.elected:
	default:
		return
	}

	for ns, is := range c.source.watched() {
		metrics <- gauge(c.namespaces, is, ns)
	}
	for r := range c.source.clusters() {
		c.collectCluster(r, metrics)
		c.collectTLS(r, metrics)
		if r.Archives() {
			metrics <- gauge(c.rpo, archiveRPO(r.Status.Archive), r.Namespace, r.Name)
		}
	}
}

// archiveRPO returns the age of the newest archived state in seconds. Without one it is infinite, so that an alert on
// the age fires.
func archiveRPO(a *api.ArchiveStatus) float64 {
	lag, known := a.Lag(time.Now())
	if !known {
		return math.Inf(1)
	}
	return lag.Seconds()
}

func (c *clusterCollector) collectTLS(r *api.RaftCluster, metrics chan<- prometheus.Metric) {
	s := r.Status.TLS
	for kind, at := range map[string]*metav1.Time{"leaf": s.CertificatesExpireAt, "root": s.RootsExpireAt} {
		if at != nil {
			metrics <- gauge(c.expiry, float64(at.Unix()), r.Namespace, r.Name, kind)
		}
	}
	if s.Clients != "" {
		metrics <- gauge(c.plainText, float64(len(s.PlainTextClients)), r.Namespace, r.Name)
	}
}

func (c *clusterCollector) collectCluster(r *api.RaftCluster, metrics chan<- prometheus.Metric) {
	is := map[string]float64{api.ConditionReconciling: 0, api.ConditionStalled: 0}
	for _, cond := range r.Status.Conditions {
		is[cond.Type] = 0
		if cond.Status == metav1.ConditionTrue {
			is[cond.Type] = 1
		}
	}
	for kind, value := range is {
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

	disks := map[string]int{"ok": 0, "filling": 0, "low": 0, "full": 0}
	for _, m := range r.Status.Members {
		if m.Disk != "" {
			disks[m.Disk]++
		}
	}
	for state, n := range disks {
		metrics <- gauge(c.disks, float64(n), r.Namespace, r.Name, state)
	}
}

func gauge(d *prometheus.Desc, value float64, labels ...string) prometheus.Metric {
	return prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
}
