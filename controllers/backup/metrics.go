package backup

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
)

// Collector is a Prometheus collector for RaftBackups and RaftBackupSchedules. It reads their status at every scrape,
// so that the values survive a restart of the operator, and deleted objects leave no metrics behind.
type Collector struct {
	namespace string
	list      func(client.ObjectList) error

	ready, failures, pruningFailed, backups, lastSuccess, lastDuration, lastSize *prometheus.Desc
}

// NewCollector returns a collector that calls list on every scrape, and exports nothing if list fails. namespace is the
// operator's namespace. Backups and schedules of clusters that another operator manages are omitted.
func NewCollector(namespace string, list func(client.ObjectList) error) *Collector {
	describe := func(name, help string, more ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, append([]string{"namespace", "name", "schedule"}, more...), nil)
	}
	return &Collector{
		namespace: namespace,
		list:      list,
		ready: describe("raftsman_backup_schedule_ready",
			"1 while the condition BackingUp of a RaftBackupSchedule is True, else 0."),
		failures: describe("raftsman_backup_schedule_failures_total",
			"Number of RaftBackups of a schedule that have failed, or were replaced before they ran."),
		pruningFailed: describe("raftsman_backup_pruning_failed",
			"1 while a RaftBackupSchedule has the condition PruningFailed, else 0. "+
				"With an empty schedule, it refers to the RaftCluster."),
		backups: describe("raftsman_backups",
			"Number of existing RaftBackups by state: pending, running, complete or failed.", "state"),
		lastSuccess: describe("raftsman_backup_last_success_timestamp_seconds",
			"Time at which the newest complete RaftBackup began."),
		lastDuration: describe("raftsman_backup_last_duration_seconds", "Duration of the newest complete RaftBackup."),
		lastSize:     describe("raftsman_backup_last_size_bytes", "Stored size of the newest complete RaftBackup."),
	}
}

// Describe implements prometheus.Collector.
func (c *Collector) Describe(descriptions chan<- *prometheus.Desc) {
	all := []*prometheus.Desc{
		c.ready, c.failures, c.pruningFailed, c.backups, c.lastSuccess, c.lastDuration, c.lastSize,
	}
	for _, d := range all {
		descriptions <- d
	}
}

// Collect implements prometheus.Collector.
func (c *Collector) Collect(metrics chan<- prometheus.Metric) {
	clusters := &api.RaftClusterList{}
	schedules, backups := &api.RaftBackupScheduleList{}, &api.RaftBackupList{}
	if c.list(clusters) != nil || c.list(schedules) != nil || c.list(backups) != nil {
		return
	}

	ofOthers := map[client.ObjectKey]bool{}
	for i := range clusters.Items {
		cluster := &clusters.Items[i]
		ofOthers[client.ObjectKeyFromObject(cluster)] = cluster.HasOtherOperator(c.namespace)
		if cluster.Archives() && !cluster.HasOtherOperator(c.namespace) {
			of := series{namespace: cluster.Namespace, cluster: cluster.Name}
			metrics <- of.condition(c.pruningFailed, cluster.Status.Conditions, api.PruningFailed)
		}
	}

	for i := range schedules.Items {
		if s := &schedules.Items[i]; !ofOthers[clusterKey(s.Namespace, s.Spec.Backup)] {
			c.collectSchedule(s, metrics)
		}
	}

	bySeries := map[series]*summary{}
	for i := range backups.Items {
		b := &backups.Items[i]
		if ofOthers[clusterKey(b.Namespace, b.Spec)] {
			continue
		}

		of := series{b.Namespace, b.Spec.ClusterName, b.Labels[api.LabelSchedule]}
		if bySeries[of] == nil {
			bySeries[of] = &summary{counts: map[string]float64{"pending": 0, "running": 0, "complete": 0, "failed": 0}}
		}
		bySeries[of].add(b)
	}

	for of, s := range bySeries {
		c.collectBackups(of, s, metrics)
	}
}

// summary aggregates the backups in one series.
type summary struct {
	counts map[string]float64 // by state
	newest api.RaftBackupStatus
}

func (s *summary) add(b *api.RaftBackup) {
	s.counts[state(b)]++
	if isComplete(b) && (s.newest.StartTime == nil || s.newest.StartTime.Before(b.Status.StartTime)) {
		s.newest.StartTime = b.Status.StartTime
		s.newest.Duration = b.Status.Duration
		s.newest.SizeBytes = b.Status.SizeBytes
	}
}

// series holds the metric labels for the backups of one cluster and schedule. schedule is empty for manual backups.
type series struct{ namespace, cluster, schedule string }

func (s series) metric(d *prometheus.Desc, kind prometheus.ValueType, value float64, more ...string) prometheus.Metric {
	labels := append([]string{s.namespace, s.cluster, s.schedule}, more...)
	return prometheus.MustNewConstMetric(d, kind, value, labels...)
}

// condition returns a gauge that is 1 if the condition of the given type is True, and 0 otherwise.
func (s series) condition(d *prometheus.Desc, conditions []metav1.Condition, kind string) prometheus.Metric {
	value := 0.0
	if meta.IsStatusConditionTrue(conditions, kind) {
		value = 1
	}
	return s.metric(d, prometheus.GaugeValue, value)
}

func (c *Collector) collectSchedule(s *api.RaftBackupSchedule, metrics chan<- prometheus.Metric) {
	of := series{s.Namespace, s.Spec.Backup.ClusterName, s.Name}
	metrics <- of.condition(c.ready, s.Status.Conditions, api.ScheduleBackingUp)
	metrics <- of.condition(c.pruningFailed, s.Status.Conditions, api.PruningFailed)
	metrics <- of.metric(c.failures, prometheus.CounterValue, float64(s.Status.FailedBackups))
}

func (c *Collector) collectBackups(of series, s *summary, metrics chan<- prometheus.Metric) {
	newest := s.newest
	for state, n := range s.counts {
		metrics <- of.metric(c.backups, prometheus.GaugeValue, n, state)
	}
	if newest.StartTime != nil {
		metrics <- of.metric(c.lastSuccess, prometheus.GaugeValue, float64(newest.StartTime.Unix()))
	}
	if took, err := time.ParseDuration(newest.Duration); err == nil {
		// Duration and size are unknown if the Pod was gone.
		metrics <- of.metric(c.lastDuration, prometheus.GaugeValue, took.Seconds())
		metrics <- of.metric(c.lastSize, prometheus.GaugeValue, float64(newest.SizeBytes))
	}
}

func state(b *api.RaftBackup) string {
	switch {
	case isComplete(b):
		return "complete"
	case isFailed(b):
		return "failed"
	case isPending(b) || len(b.Status.Conditions) == 0:
		return "pending"
	}
	return "running"
}
