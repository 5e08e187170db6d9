// Package metricstest lets tests scrape a metrics registry the way Prometheus does.
package metricstest

import (
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"raftsman.dev/node/metrics"
)

// Scrape returns the value of every series in the registry, except the standard Go, process and promhttp metrics. The
// keys have the syntax of the text format: name{label="value"}.
func Scrape(t testing.TB, r *metrics.Registry) map[string]float64 {
	t.Helper()
	response := httptest.NewRecorder()
	r.Handler().ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if response.Code != http.StatusOK {
		t.Fatalf("GET /metrics: status = %d, want 200; body: %s", response.Code, response.Body)
	}

	values := map[string]float64{}
	for line := range strings.Lines(response.Body.String()) {
		family, _, _ := strings.Cut(line, "_")
		isStandard := family == "go" || family == "process" || family == "promhttp"
		if strings.HasPrefix(line, "#") || isStandard {
			continue
		}

		space := strings.LastIndexByte(line, ' ')
		value, err := strconv.ParseFloat(strings.TrimSpace(line[space:]), 64)
		if err != nil {
			t.Fatalf("parse the metrics line %q: %v", line, err)
		}
		values[line[:space]] = value
	}
	return values
}
