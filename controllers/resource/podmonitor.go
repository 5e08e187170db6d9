package resource

import (
	"encoding/json"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	api "raftsman.dev/api/v1beta1"
)

// Scraping holds the settings that the PodMonitors of all clusters share.
type Scraping struct {
	// Labels are additional labels for each PodMonitor, by which a Prometheus can select it.
	Labels map[string]string
	// Interval is the scrape interval, in whole seconds. Zero means the Prometheus default.
	Interval time.Duration
	// Relabelings are appended to the operator's own rules. They use the Prometheus Operator's format.
	Relabelings Relabelings
}

// Relabelings is a list of relabeling rules. As a flag it is written in JSON.
type Relabelings []map[string]any

// Set implements pflag.Value.
func (r *Relabelings) Set(text string) error {
	if err := json.Unmarshal([]byte(text), r); err != nil {
		return fmt.Errorf("want a JSON list of objects: %w", err)
	}
	return nil
}

// String implements pflag.Value.
func (r *Relabelings) String() string {
	if len(*r) == 0 {
		return ""
	}
	text, _ := json.Marshal(r) // cannot fail, because r was decoded from JSON
	return string(text)
}

// Type implements pflag.Value.
func (*Relabelings) Type() string { return "json" }

// PodMonitor returns the object that makes the Prometheus Operator scrape the members. Each cluster needs its own
// PodMonitor, because it has its own CAs. The object is unstructured, so that Raftsman does not depend on the
// Prometheus Operator's Go module.
func PodMonitor(c *api.RaftCluster, s Scraping) *unstructured.Unstructured {
	secret := func(key string) map[string]any { return map[string]any{"name": c.Name + "-metrics", "key": key} }
	endpoint := map[string]any{
		"port":   "metrics",
		"scheme": "https", // the port accepts TLS in every client mode
		"tlsConfig": map[string]any{
			"serverName": c.Name + "." + c.Namespace + ".svc", // the certificate does not cover Pod IPs
			"ca":         map[string]any{"secret": secret("ca.crt")},
			"cert":       map[string]any{"secret": secret(corev1.TLSCertKey)},
			"keySecret":  secret(corev1.TLSPrivateKeyKey),
		},
		"relabelings": relabelings(c, s.Relabelings),
	}
	if s.Interval > 0 {
		endpoint["interval"] = fmt.Sprintf("%ds", s.Interval/time.Second)
	}

	monitor := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "monitoring.coreos.com/v1",
		"kind":       "PodMonitor",
		"spec": map[string]any{
			"selector":            map[string]any{"matchLabels": map[string]any{api.LabelCluster: c.Name}},
			"podMetricsEndpoints": []any{endpoint},
		},
	}}

	// Add a suffix, so that users can give their own monitor the cluster's name.
	m := meta(c, c.Name+"-member")
	monitor.SetName(m.Name)
	monitor.SetNamespace(m.Namespace)
	monitor.SetLabels(labels(c, s.Labels))
	if len(m.Annotations) > 0 {
		monitor.SetAnnotations(m.Annotations)
	}
	monitor.SetOwnerReferences(m.OwnerReferences)
	return monitor
}

// relabelings returns the relabeling rules for the members' metrics:
//   - job contains "etcd" and is unique per cluster, as the standard etcd alerts expect.
//   - name is the cluster name, as in the operator's metrics.
//   - instance is the Pod name, which, unlike the Pod's address, survives a restart.
func relabelings(c *api.RaftCluster, more Relabelings) []any {
	rules := []any{
		map[string]any{"action": "replace", "targetLabel": "job", "replacement": "etcd/" + c.Namespace + "/" + c.Name},
		map[string]any{"action": "replace", "targetLabel": "name", "replacement": c.Name},
		map[string]any{
			"action":       "replace",
			"targetLabel":  "instance",
			"sourceLabels": []any{"__meta_kubernetes_pod_name"},
		},
	}
	for _, rule := range more {
		rules = append(rules, rule)
	}
	return rules
}
