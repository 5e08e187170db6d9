package scenarios

import (
	"context"
	"path/filepath"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/yaml"

	"raftsman.dev/controllers/resource"
	"raftsman.dev/hack/e2e/lib/kube"
	"raftsman.dev/hack/e2e/lib/prometheus"
)

// scrapeTargets is the number of Pods that Prometheus scrapes: three members and the operator.
const scrapeTargets = 4

// monitored enables monitoring in the chart, and configures a Prometheus from nothing but the objects that result. The
// Prometheus operator itself does not run. Package monitoring has the faults of members.
func (s *suite) monitored(t *testing.T) {
	s.kubectl(t, "apply", "-f", filepath.Join(s.repo, "controllers/integration/testdata/monitoring-crds.yaml"))
	s.upgrade(t, "metrics.podMonitor.enabled=true", "metrics.serviceMonitor.enabled=true",
		"metrics.prometheusRule.enabled=true", "metrics.dashboards.enabled=true")
	s.awaitOperatorLease(t)

	s.objectStore(t)
	c := s.newDeployment(t, "monitored", name).withoutBackups(t)
	c.set(t, "spec: {networkPolicy: null}") // everyone who has a certificate may connect, as by default
	c.install(t)
	authenticated := []int{clientPort, resource.MetricsPort}
	c.checkOpenPorts(t, authenticated, authenticated)
	c.runDocs(t, docArchive)
	c.runDocs(t, docBackup)
	c.runDocs(t, docSchedule)
	c.awaitReady(t, 3)

	server := prometheus.Start(t, s.alertRules(t),
		s.scrapeJob(t, "PodMonitor", c.namespace, c.name+"-member", resource.MetricsPort),
		s.scrapeJob(t, "ServiceMonitor", system, release, operatorMetricsPort))
	s.until(t, "members and operator are scraped", func(ctx context.Context) error {
		return server.Scraped(ctx, scrapeTargets)
	})
	fires := func(after string, alerts ...string) {
		t.Helper()
		s.until(t, after, func(ctx context.Context) error {
			descriptions, err := server.Fires(ctx, c.namespace, alerts...)
			if err == nil {
				s.say("  %s: %q", after, descriptions)
			}
			return err
		})
	}

	c.answerDashboards(t, server)
	c.diagnose(t)
	fires("all is well")

	s.objectStoreReplicas(t, 0)
	c.put(t, "unarchived", "1")
	fires("the object store is down", "RaftsmanArchiveFailing")
	s.objectStoreReplicas(t, 1)
	fires("the object store is back")

	suspend := func(value string) {
		c.kubectl(t, "patch", "-n", c.namespace, "raftbackupschedule/nightly", "--type=merge", "-p",
			`{"spec":{"suspend":`+value+`}}`)
	}
	suspend("true")
	fires("the schedule is suspended", "RaftsmanBackupsFailing")
	suspend("false")
	fires("the schedule is resumed")
	c.checkAfterGuide(t)

	s.upgrade(t)
	s.awaitOperatorLease(t)
	s.kubectl(t, "wait", "--for=delete", "-n", c.namespace, "podmonitor/"+c.name+"-member", "--timeout=1m")
}

// monitoringObject waits for an object of the Prometheus operator, whose kinds the suite's client does not know.
func (s *suite) monitoringObject(t *testing.T, kind, namespace, name string) *unstructured.Unstructured {
	t.Helper()
	o := &unstructured.Unstructured{}
	s.until(t, "the "+kind+" exists", func(ctx context.Context) error {
		text, err := s.k.Run(ctx, s.k.Kubectl, "get", kind, name, "-n", namespace, "-o", "json")
		if err != nil {
			return err
		}
		return o.UnmarshalJSON([]byte(text))
	})
	return o
}

// alertRules returns the release's PrometheusRule as a rule file.
func (s *suite) alertRules(t *testing.T) []byte {
	t.Helper()
	text, err := yaml.Marshal(s.monitoringObject(t, "PrometheusRule", system, release).Object["spec"])
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// scrapeJob returns the job for a monitor, and forwards a port of the running Pods that it selects.
func (s *suite) scrapeJob(t *testing.T, kind, namespace, name string, port int) prometheus.Job {
	t.Helper()
	monitor := s.monitoringObject(t, kind, namespace, name)
	selector, _, _ := unstructured.NestedStringMap(monitor.Object, "spec", "selector", "matchLabels")
	pods, err := s.k.Pods(t.Context(), namespace, labels.FormatLabels(selector))
	if err != nil {
		t.Fatal(err)
	}

	var targets []prometheus.Target
	for _, pod := range pods {
		relay, err := s.k.Relay(kube.Pod{Namespace: namespace, Name: pod.Name}, port)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = relay.Close() })
		targets = append(targets, prometheus.Target{Pod: pod.Name, Address: relay.Addr().String()})
	}

	secrets := func(name, key string) []byte {
		data, err := s.k.Secret(t.Context(), namespace, name)
		if err != nil {
			t.Fatal(err)
		}
		return data[key]
	}
	return prometheus.JobOf(t, monitor, secrets, targets...)
}

// answerDashboards waits until every query in the release's dashboards has an answer.
func (c cluster) answerDashboards(t *testing.T, server *prometheus.Server) {
	t.Helper()
	dashboards, err := c.k.Core.CoreV1().ConfigMaps(system).Get(t.Context(), release+"-dashboards", metav1.GetOptions{})
	if err != nil || len(dashboards.Data) == 0 {
		t.Fatalf("no dashboards: %v", err)
	}

	var queries []string
	for _, text := range dashboards.Data {
		queries = append(queries, prometheus.Queries(t, []byte(text), c.namespace, c.name)...)
	}
	c.until(t, "all queries have an answer", func(ctx context.Context) error {
		c.put(t, "key", "value") // quantiles need requests
		if err := server.Scraped(ctx, scrapeTargets); err != nil {
			return err
		}
		return server.Answers(ctx, queries)
	})
	c.say("  all %d queries of the dashboards have an answer", len(queries))
}

// diagnose runs the commands that the runbooks of alerts give for a diagnosis, without their filters.
func (c cluster) diagnose(t *testing.T) {
	t.Helper()
	for heading, script := range commandsOf(t, "guides/runbooks.md") {
		for line := range strings.Lines(script) {
			command, _, _ := strings.Cut(line, " | ")
			args, isKubectl := strings.CutPrefix(command, "kubectl ")
			if !strings.HasPrefix(heading, "Raftsman") || !isKubectl || strings.HasPrefix(args, "patch") {
				continue
			}

			args = strings.ReplaceAll(args, " --previous", "") // no container has restarted
			if _, err := c.k.Run(t.Context(), "bash", "-c", c.k.Kubectl+" -n "+c.namespace+" "+args); err != nil {
				t.Errorf("runbook %s: %v", heading, err)
			}
		}
	}
}
