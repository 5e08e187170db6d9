//go:build integration

package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"raftsman.dev/controllers"
	"raftsman.dev/controllers/monitor"
	"raftsman.dev/controllers/resource"
)

// The operator works without the PodMonitor CRD and reports that it is missing. It creates its PodMonitor once the CRD
// exists, reverts edits, deletes the PodMonitor when the option is disabled, and leaves a user's object with the same
// name alone.
func TestPodMonitor(t *testing.T) {
	c := newCluster(t, "{replicas: 1}")
	enable := func(o *controllers.Options) {
		o.PodMonitors = true
		o.Scraping = resource.Scraping{
			Labels:      map[string]string{"release": "prometheus"},
			Interval:    90 * time.Second,
			Relabelings: resource.Relabelings{{"action": "labeldrop", "regex": "container"}},
		}
	}
	await := func(want string, args ...string) {
		t.Helper()
		err := wait(t.Context(), waitLimit, want, func() error {
			if got := c.kubectl(t, args...); !strings.Contains(got, want) {
				return fmt.Errorf("kubectl printed %s, want it to contain %q", got, want)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	warnings := []string{"get", "events", "--field-selector=reason=" + monitor.EventFailed}

	// These kubectl arguments print the PodMonitor's release label, scrape interval, key Secret and relabelings.
	// created is the expected output. It ends with the fixed values in the operator's relabelings
	// (etcd/NAMESPACE/demo and demo), and in the relabeling from the options (container).
	monitors := []string{"get", "podmonitors", "-o", "jsonpath=[{range .items[*]}{.metadata.labels.release} " +
		"{.spec.podMetricsEndpoints[*]['interval', 'tlsConfig.keySecret.name']} " +
		"{.spec.podMetricsEndpoints[*].relabelings[*]['replacement', 'regex']}{end}]"}
	created := "[prometheus 90s demo-metrics etcd/" + c.namespace + "/demo demo container]"

	// Without the CRD, the cluster becomes Ready, and an event gives advice.
	first := c.runOperator(t, enable)
	c.waitReady(t)
	await("install the Prometheus operator", warnings...)

	// With the CRD, the PodMonitor appears. It is restored after an edit, and follows the spec.
	const crds = "--filename=testdata/monitoring-crds.yaml"
	c.kubectl(t, "create", crds)
	c.kubectl(t, "wait", "--for=condition=Established", crds)
	await(created, monitors...)
	c.kubectl(t, "patch", "podmonitor", "demo-member", "--type=merge", "-p", `{"spec":{"podMetricsEndpoints":[]}}`)
	await(created, monitors...)

	c.setSpec(t, "{replicas: 1, commonMetadata: {labels: {team: shop}}}")
	await("team=shop", "get", "podmonitors", "--show-labels")

	// An operator without the option deletes the PodMonitor.
	first.cancel()
	second := c.runOperator(t)
	await("[]", monitors...)
	second.cancel()

	// A user's PodMonitor with the same name is kept.
	own := resource.PodMonitor(c.get(t), resource.Scraping{})
	own.SetOwnerReferences(nil)
	own.SetLabels(map[string]string{"release": "mine"})
	c.create(t, own)
	c.runOperator(t, enable)
	await("does not belong to this RaftCluster", warnings...)
	await("[mine ", monitors...)
}
