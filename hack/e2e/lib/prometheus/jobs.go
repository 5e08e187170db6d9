package prometheus

import (
	"encoding/json"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// Job is a scrape configuration of Prometheus.
type Job map[string]any

// Target is a Pod that a monitor selects, and the address at which this machine reaches its port.
type Target struct{ Pod, Address string }

// Secrets returns a key of a Secret in a monitor's namespace.
type Secrets func(name, key string) []byte

// endpoint holds the fields of a PodMonitor's or ServiceMonitor's endpoint that Raftsman sets.
type endpoint struct {
	Scheme        string
	HonorLabels   bool
	Authorization struct{ Credentials secretKey }
	TLSConfig     struct {
		ServerName         string
		InsecureSkipVerify bool
		CA, Cert           struct{ Secret secretKey }
		KeySecret          secretKey
	}
	Relabelings []struct {
		Action, TargetLabel, Replacement string
		SourceLabels                     []string
	}
}

type secretKey struct{ Name, Key string }

// JobOf translates a PodMonitor or a ServiceMonitor with one endpoint, as the Prometheus operator does, but for fixed
// targets.
func JobOf(t *testing.T, monitor *unstructured.Unstructured, secrets Secrets, targets ...Target) Job {
	t.Helper()
	e := endpointOf(t, monitor)
	file := func(s secretKey) string {
		if s.Name == "" {
			return ""
		}
		return writeFile(t, secrets(s.Name, s.Key))
	}

	var groups []any
	for _, target := range targets {
		groups = append(groups, map[string]any{
			"targets": []string{target.Address},
			"labels": map[string]string{
				"namespace":                  monitor.GetNamespace(),
				"pod":                        target.Pod,
				"__meta_kubernetes_pod_name": target.Pod,
			},
		})
	}

	return Job{
		"job_name":          monitor.GetNamespace() + "/" + monitor.GetName(),
		"scheme":            e.Scheme,
		"honor_labels":      e.HonorLabels,
		"bearer_token_file": file(e.Authorization.Credentials),
		"static_configs":    groups,
		"relabel_configs":   e.relabelConfigs(),
		"tls_config": map[string]any{
			"server_name":          e.TLSConfig.ServerName,
			"insecure_skip_verify": e.TLSConfig.InsecureSkipVerify,
			"ca_file":              file(e.TLSConfig.CA.Secret),
			"cert_file":            file(e.TLSConfig.Cert.Secret),
			"key_file":             file(e.TLSConfig.KeySecret),
		},
	}
}

func endpointOf(t *testing.T, monitor *unstructured.Unstructured) endpoint {
	t.Helper()
	var spec struct{ Endpoints, PodMetricsEndpoints []endpoint }
	text, err := json.Marshal(monitor.Object["spec"])
	if err == nil {
		err = json.Unmarshal(text, &spec)
	}

	all := append(spec.Endpoints, spec.PodMetricsEndpoints...)
	if err != nil || len(all) != 1 {
		t.Fatalf("%s has %d endpoints, want 1: %v", monitor.GetName(), len(all), err)
	}
	return all[0]
}

func (e endpoint) relabelConfigs() (configs []any) {
	for _, r := range e.Relabelings {
		config := map[string]any{"action": r.Action, "target_label": r.TargetLabel, "source_labels": r.SourceLabels}
		if r.Replacement != "" {
			config["replacement"] = r.Replacement
		}
		configs = append(configs, config)
	}
	return configs
}
