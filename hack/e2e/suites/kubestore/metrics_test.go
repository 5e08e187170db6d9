package kubestore

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// sample is one line of an API server's metrics.
type sample struct {
	name   string
	labels string // unparsed
	value  float64
}

// metrics are all samples of a scrape.
type metrics []sample

// parseMetrics parses Prometheus' text format and ignores comments.
func parseMetrics(in io.Reader) (metrics, error) {
	var all metrics
	form := regexp.MustCompile(`^([a-zA-Z_:][a-zA-Z0-9_:]*)(\{.*\})? ([^ ]+)`)
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, 1<<20)

	for lines.Scan() {
		m := form.FindStringSubmatch(lines.Text())
		if m == nil {
			continue
		}
		value, err := strconv.ParseFloat(m[3], 64)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", lines.Text(), err)
		}
		all = append(all, sample{m[1], m[2], value})
	}

	return all, lines.Err()
}

// sum returns the sum of the samples with the given name and labels. A label has the form name="value".
func (m metrics) sum(name string, labels ...string) float64 {
	var total float64
next:
	for _, s := range m {
		if s.name != name {
			continue
		}
		for _, l := range labels {
			if !strings.Contains(s.labels, "{"+l) && !strings.Contains(s.labels, ","+l) {
				continue next
			}
		}
		total += s.value
	}
	return total
}

func scrape(ctx context.Context, web *http.Client, url string) (metrics, error) {
	text, err := get(ctx, web, url)
	if err != nil {
		return nil, err
	}
	return parseMetrics(strings.NewReader(text))
}

func get(ctx context.Context, web *http.Client, url string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}

	answer, err := web.Do(request)
	if err != nil {
		return "", err
	}
	defer answer.Body.Close()

	text, err := io.ReadAll(answer.Body)
	if err == nil && answer.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", url, answer.Status, text)
	}
	return string(text), err
}

// expectation is a range in which a metric of the API server must be.
type expectation struct {
	says    string
	value   float64
	atLeast float64
	atMost  float64
}

// expectations returns the conditions that prove that the API server uses Raftsman as it uses etcd 3.7. lists is the
// number of consistent lists of the cached kind, direct the number for the direct kind.
//
// Streamed ranges are counted in three places: by the gRPC client (method RangeStream, by code), by the storage layer
// as the operation listStream, and as lists with streamed="true". A single Unimplemented error would disable streaming
// for ten minutes, and lists would be counted as streamed="false".
//
// Progress requests have no counter, because they are messages on a watch stream. Their responses are counted as
// bookmarks. Periodic bookmarks start only after ten minutes, so the first ones must be responses. The API server sends
// progress requests only if the Status.version of every endpoint is one that supports them. It serves a consistent list
// from its cache (consistent_read_total without fallback) only if the response arrived in time.
func expectations(m metrics, lists, direct int) []expectation {
	const (
		handled = "grpc_client_handled_total"
		listed  = "apiserver_storage_list_duration_seconds_count"
		asked   = "etcd_requests_total"
	)
	const (
		consistent = "apiserver_watch_cache_consistent_read_total"
		cachedKind = `resource="configmaps"`
		directKind = `resource="secrets"`
	)
	unbounded := 1e18
	range1 := `grpc_method="RangeStream"`

	return []expectation{
		{"successful streamed ranges", m.sum(handled, range1, `grpc_code="OK"`), float64(direct), unbounded},
		{"streamed ranges with the error Unimplemented", m.sum(handled, range1, `grpc_code="Unimplemented"`), 0, 0},
		{"lists by stream", m.sum(asked, `operation="listStream"`), float64(direct), unbounded},
		{"lists of secrets by stream", m.sum(listed, `streamed="true"`, directKind), float64(direct), unbounded},
		{"lists of secrets without streaming", m.sum(listed, `streamed="false"`, directKind), 0, 0},
		{
			"consistent lists of configmaps from the cache",
			m.sum(consistent, cachedKind, `success="true"`, `fallback="false"`),
			float64(lists),
			unbounded,
		},
		{"responses to progress requests for configmaps", m.sum("etcd_bookmark_total", cachedKind), 1, unbounded},
		{"messages on watch streams", m.sum("grpc_client_msg_sent_total", `grpc_method="Watch"`), 1, unbounded},
		{"transactions", m.sum(handled, `grpc_method="Txn"`, `grpc_code="OK"`), 1, unbounded},
		{"compactions", m.sum(handled, `grpc_method="Compact"`, `grpc_code="OK"`), 1, unbounded},
		{"leases granted", m.sum(handled, `grpc_method="LeaseGrant"`, `grpc_code="OK"`), 1, unbounded},
		{"requests that the store does not support", m.sum(handled, `grpc_code="Unimplemented"`), 0, 0},
		{
			"watches that the API server ended because of slow clients",
			m.sum("apiserver_terminated_watchers_total"),
			0,
			unbounded,
		},
		{
			"caches that differ from the store",
			m.sum("apiserver_storage_consistency_checks_total", `status="failure"`),
			0,
			0,
		},
	}
}

// TestMetrics parses a short text and adds up samples.
func TestMetrics(t *testing.T) {
	m, err := parseMetrics(strings.NewReader(`# HELP a b
a{x="1",y="2"} 3
a{x="1",y="3"} 4
a{xx="1"} 100
b 1e+06
c{l="with } and , in it"} NaN
`))
	if err != nil || len(m) != 5 {
		t.Fatalf("%d lines, %v", len(m), err)
	}

	for labels, want := range map[string]float64{`x="1"`: 7, `y="3"`: 4, `xx="1"`: 100, `z="1"`: 0} {
		if got := m.sum("a", labels); got != want {
			t.Errorf("a with %s is %v, want %v", labels, got, want)
		}
	}

	if got := m.sum("b"); got != 1e6 {
		t.Errorf("b is %v", got)
	}
	if got := m.sum("a", `x="1"`, `y="2"`); got != 3 {
		t.Errorf("a with two labels is %v", got)
	}
}
