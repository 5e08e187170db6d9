// Package prometheus runs a real Prometheus with the chart's alerts, and sends it the queries of its dashboards.
package prometheus

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"sigs.k8s.io/yaml"

	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/hack/programs"
	"raftsman.dev/node/nodetest"
)

// Window replaces the periods of alerts and dashboards, so that tests need not wait for minutes.
const Window = "10s"

// Server is a running Prometheus.
type Server struct{ url string }

// Start runs a Prometheus until the test ends. It scrapes and evaluates every second. rules is a rule file, whose
// alerts then fire after 3 s, and whose rates cover Window. jobs are scrape configurations.
func Start(t *testing.T, rules []byte, jobs ...Job) *Server {
	t.Helper()
	rules = regexp.MustCompile(`\bfor: \w+`).ReplaceAll(rules, []byte("for: 3s"))
	rules = regexp.MustCompile(`\[\d+m]`).ReplaceAll(rules, []byte("["+Window+"]"))

	dir := t.TempDir()
	config, err := yaml.Marshal(map[string]any{
		"global":         map[string]string{"scrape_interval": "1s", "evaluation_interval": "1s"},
		"rule_files":     []string{writeFile(t, rules)},
		"scrape_configs": jobs,
	})
	if err != nil {
		t.Fatal(err)
	}

	address := nodetest.FreeAddress(t)
	programs.Start(t, "prometheus",
		"--config.file="+writeFile(t, config), "--storage.tsdb.path="+dir, "--web.listen-address="+address)
	return &Server{url: "http://" + address}
}

func writeFile(t *testing.T, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// Sample is a series with its current value.
type Sample struct {
	Metric map[string]string
	Value  [2]any // the time, and the value as text
}

// Query evaluates an expression now. It returns an error if the expression is invalid, or Prometheus does not answer.
func (s *Server) Query(ctx context.Context, expr string) ([]Sample, error) {
	var data struct{ Result []Sample }
	if err := s.get(ctx, "query?query="+url.QueryEscape(expr), &data); err != nil {
		return nil, fmt.Errorf("query %s: %w", expr, err)
	}
	return data.Result, nil
}

func (s *Server) get(ctx context.Context, path string, data any) error {
	text, err := members.Get(ctx, s.url+"/api/v1/"+path)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, &struct{ Data any }{data})
}

// Answers returns an error that names each expression which has no series with a number.
func (s *Server) Answers(ctx context.Context, exprs []string) error {
	var errs []error
	for _, expr := range exprs {
		samples, err := s.Query(ctx, expr)
		if err == nil && !slices.ContainsFunc(samples, func(s Sample) bool { return s.Value[1] != "NaN" }) {
			err = fmt.Errorf("no answer to %s", expr)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// Scraped returns an error unless exactly n targets were scraped successfully. It quotes the errors of the others.
func (s *Server) Scraped(ctx context.Context, n int) error {
	var data struct {
		ActiveTargets []struct{ Health, LastError string }
	}
	if err := s.get(ctx, "targets", &data); err != nil {
		return err
	}

	up := 0
	for _, target := range data.ActiveTargets {
		if target.Health == "up" {
			up++
		}
	}
	if up != n {
		return fmt.Errorf("%d targets are up, want %d: %v", up, n, data.ActiveTargets)
	}
	return nil
}

// loadAlerts may fire at any time on a busy machine, because Window is so short.
var loadAlerts = []string{
	"RaftsmanSlowDisk", "RaftsmanSlowNetwork", "RaftsmanFrequentElections", "RaftsmanRequestsFailing",
}

// Fires returns an error unless exactly the wanted alerts fire for a namespace, apart from those that depend on the
// load of the machine. Otherwise it returns their descriptions.
func (s *Server) Fires(ctx context.Context, namespace string, want ...string) (descriptions []string, err error) {
	var data struct {
		Alerts []struct {
			State               string
			Labels, Annotations map[string]string
		}
	}
	if err := s.get(ctx, "alerts", &data); err != nil {
		return nil, err
	}

	var got []string
	for _, a := range data.Alerts {
		name := a.Labels["alertname"]
		ignored := slices.Contains(loadAlerts, name) && !slices.Contains(want, name)
		if a.State == "firing" && a.Labels["namespace"] == namespace && !ignored {
			got = append(got, name)
			descriptions = append(descriptions, name+": "+a.Annotations["description"])
		}
	}

	slices.Sort(got)
	if !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		return nil, fmt.Errorf("want the alerts %v, got %q", want, descriptions)
	}
	return descriptions, nil
}
