//go:build integration

package charts

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// alertRule is a rule of a PrometheusRule.
type alertRule struct {
	Alert       string
	Expr        string
	Labels      map[string]string
	Annotations map[string]string
}

// alerts renders the PrometheusRule with further values, and returns its rules.
func alerts(t *testing.T, set ...string) (all []alertRule) {
	t.Helper()
	args := []string{"--show-only=templates/prometheusrule.yaml", "--set=metrics.prometheusRule.enabled=true"}
	for _, value := range set {
		args = append(args, "--set=metrics.prometheusRule."+value)
	}

	var object struct {
		Spec struct{ Groups []struct{ Rules []alertRule } }
	}
	if err := yaml.Unmarshal([]byte(template(t, args...)), &object); err != nil {
		t.Fatal(err)
	}
	for _, group := range object.Spec.Groups {
		all = append(all, group.Rules...)
	}

	if len(all) == 0 {
		t.Fatal("the PrometheusRule has no rules")
	}
	return all
}

// dashboards renders the ConfigMap of the dashboards, and returns its files.
func dashboards(t *testing.T) map[string]string {
	t.Helper()
	text := template(t, "--show-only=templates/dashboards.yaml", "--set=metrics.dashboards.enabled=true")

	var configMap corev1.ConfigMap
	if err := yaml.Unmarshal([]byte(text), &configMap); err != nil {
		t.Fatal(err)
	}
	if configMap.Labels["grafana_dashboard"] != "1" || len(configMap.Data) != 2 {
		t.Fatalf("labels %v and %d files, want Grafana's label and two files", configMap.Labels, len(configMap.Data))
	}
	return configMap.Data
}

func readPage(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../docs/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestEveryAlertHasRunbook(t *testing.T) {
	page := readPage(t, "guides/runbooks.md")
	for _, rule := range alerts(t, "runbookURL=https://example.org/r") {
		_, rest, _ := strings.Cut(page, "\n### "+rule.Alert+"\n")
		section, _, _ := strings.Cut(rest, "\n##")
		for _, part := range []string{"Meaning", "Impact", "Diagnosis", "Mitigation"} {
			if !strings.Contains(section, "**"+part+".**") {
				t.Errorf("docs/guides/runbooks.md lacks the part %s for %s", part, rule.Alert)
			}
		}

		want := "https://example.org/r#" + strings.ToLower(rule.Alert)
		if got := rule.Annotations["runbook_url"]; got != want {
			t.Errorf("%s links to %s, want %s", rule.Alert, got, want)
		}
	}
}

func TestAlertsHaveNoLinkWithoutURL(t *testing.T) {
	for _, rule := range alerts(t) {
		if link, ok := rule.Annotations["runbook_url"]; ok {
			t.Errorf("%s links to %q", rule.Alert, link)
		}
	}
}

func TestAlertsCanBeAdjusted(t *testing.T) {
	rules := alerts(t, "disabled={RaftsmanSlowDisk}", "alertLabels.team=blue")
	if all := alerts(t); len(rules) != len(all)-1 {
		t.Errorf("%d of %d alerts are left after one was disabled", len(rules), len(all))
	}
	for _, rule := range rules {
		if rule.Alert == "RaftsmanSlowDisk" || rule.Labels["team"] != "blue" || rule.Labels["severity"] == "" {
			t.Errorf("%s with the labels %v", rule.Alert, rule.Labels)
		}
	}

	const typo = "--set=metrics.prometheusRule.enabled=true,metrics.prometheusRule.disabled={RaftsmanSlowDisc}"
	out, err := helm(t, "template", "raftsman", "raftsman", operatorImage, typo)
	if !strings.Contains(out, "unknown alert") {
		t.Errorf("an unknown alert was disabled: %v, %.300s", err, out)
	}
}

// TestNamedMetricsExist: alerts, dashboards and their pages name only metrics that the generated reference lists.
func TestNamedMetricsExist(t *testing.T) {
	texts := dashboards(t)
	for name, text := range texts {
		if !json.Valid([]byte(text)) {
			t.Errorf("%s is not JSON", name)
		}
	}
	for _, rule := range alerts(t) {
		texts[rule.Alert] = rule.Expr
	}
	for _, page := range []string{"guides/runbooks.md", "guides/monitoring.md"} {
		texts[page] = readPage(t, page)
	}

	reference := readPage(t, "reference/metrics.md")
	metric := regexp.MustCompile(`\b((?:raftsman|etcd|grpc_server)_\w+?)(?:_bucket|_sum|_count)?\b`)
	for source, text := range texts {
		for _, m := range metric.FindAllStringSubmatch(text, -1) {
			if !strings.Contains(reference, "\n| `"+m[1]+"` |") {
				t.Errorf("%s names %s, which neither members nor the operator export", source, m[1])
			}
		}
	}
}

// TestValuesOfOlderChart: after helm upgrade --reuse-values, the values that a new version adds are missing.
func TestValuesOfOlderChart(t *testing.T) {
	template(t, "--set=metrics.podMonitor=null,metrics.prometheusRule=null,metrics.dashboards=null")
}
