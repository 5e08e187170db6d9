//go:build integration

package integration

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// This file has two measuring tools of TestManyClusters, and their tests: a reader for the API server's audit log,
// which shows the operator's requests, and a parser for Prometheus histograms.

// requests summarizes the requests of the operator's ServiceAccount in a section of the audit log.
type requests struct {
	// writes are listed one by one, including dry runs.
	writes []string
	// renewals counts the writes of the Lease for leader election.
	renewals int
	// reads counts the reads by verb and resource. A watch is counted when it ends.
	reads map[string]int
	// clusterReads lists the reads that may concern a single cluster: reads of one object other than the Lease, and
	// reads within a namespace other than the operator's.
	clusterReads []string
}

// maxAuditLine is the longest line of the audit log, in bytes.
const maxAuditLine = 1 << 20

// auditLogSize returns the size of the audit log up to its last complete line, because the API server may be in the
// middle of writing a line. A request is logged before its client has the complete response.
func (p *controlPlane) auditLogSize() int64 {
	f, err := os.Open(p.audit)
	if err != nil {
		return 0 // the first request creates it
	}
	defer f.Close()
	size, _ := f.Seek(0, io.SeekEnd)
	from := max(0, size-maxAuditLine)
	tail, _ := io.ReadAll(io.NewSectionReader(f, from, size-from)) // auditedRequests reports a log that cannot be read
	return from + int64(bytes.LastIndexByte(tail, '\n')+1)
}

// auditedRequests parses the audit log between the byte offsets from and to.
func (p *controlPlane) auditedRequests(from, to int64) (seen requests, err error) {
	seen.reads = map[string]int{}
	f, err := os.Open(p.audit)
	if errors.Is(err, os.ErrNotExist) && from == to {
		return seen, nil
	}
	if err != nil {
		return seen, fmt.Errorf("open the API server's audit log: %w", err)
	}
	defer f.Close()

	if size := p.auditLogSize(); size < to {
		return seen, fmt.Errorf(
			"the API server has truncated the audit log %s from %d to %d bytes: use a shorter measurement",
			p.audit, to, size)
	}

	lines := bufio.NewScanner(io.NewSectionReader(f, from, to-from))
	lines.Buffer(nil, maxAuditLine)
	for lines.Scan() {
		if err := seen.add(lines.Bytes()); err != nil {
			return seen, err
		}
	}

	return seen, lines.Err()
}

// add counts one line of an audit log.
func (r *requests) add(line []byte) error {
	var e struct {
		Verb, RequestURI string
		RequestReceived  string `json:"requestReceivedTimestamp"`
		ObjectRef        struct{ Resource, Subresource, Namespace, Name string }
		ResponseStatus   struct{ Code int }
	}

	if err := json.Unmarshal(line, &e); err != nil {
		return fmt.Errorf("decode a line of the audit log: %w: %s", err, line)
	}

	o := e.ObjectRef
	what := e.Verb + " " + strings.TrimSuffix(o.Resource+"/"+o.Subresource, "/")
	switch {
	case slices.Contains([]string{"get", "list", "watch"}, e.Verb):
		r.reads[what]++
		ofOneObject := o.Name != "" && o.Resource != "leases"
		if ofOneObject || (o.Namespace != "" && o.Namespace != "raftsman-system") {
			r.clusterReads = append(r.clusterReads, e.RequestReceived+" "+e.Verb+" "+e.RequestURI)
		}
	case o.Resource == "leases" && e.Verb == "update":
		r.renewals++
	default:
		r.writes = append(r.writes, fmt.Sprintf("%s %s of %s/%s: answered %d: %s",
			e.RequestReceived, what, o.Namespace, o.Name, e.ResponseStatus.Code, e.RequestURI))
	}

	return nil
}

// histogram is a Prometheus histogram: the number of values up to each bound, in ascending order. The last bound is
// infinite.
type histogram []bucket

type bucket struct{ bound, count float64 }

// sample splits a line in Prometheus' text format into the series name (with labels) and the value.
func sample(line string) (name string, value float64, ok bool) {
	name, text, ok := strings.Cut(strings.TrimSpace(line), "} ")
	if !ok || strings.HasPrefix(line, "#") {
		return "", 0, false
	}
	value, err := strconv.ParseFloat(text, 64)
	return name + "}", value, err == nil
}

// parseHistogram adds up all series of a histogram. The result is empty if there is no observation yet.
func parseHistogram(text, name string) (histogram, error) {
	var h histogram
	for line := range strings.Lines(text) {
		series, value, ok := sample(line)
		if !ok || !strings.HasPrefix(series, name+"_bucket{") {
			continue
		}

		_, end, _ := strings.Cut(series, `le="`)
		end, _, _ = strings.Cut(end, `"`)
		bound, err := strconv.ParseFloat(end, 64)
		if err != nil {
			return nil, fmt.Errorf("the metric %q has no bound: %w", line, err)
		}

		at, found := slices.BinarySearchFunc(h, bound, func(b bucket, bound float64) int {
			return cmp.Compare(b.bound, bound)
		})
		if !found {
			h = slices.Insert(h, at, bucket{bound: bound})
		}

		h[at].count += value
	}
	return h, nil
}

// since returns the observations after an earlier histogram, which has the same bounds or is empty.
func (h histogram) since(was histogram) histogram {
	now := slices.Clone(h)
	for i := range was {
		now[i].count -= was[i].count
	}
	return now
}

func (h histogram) count() float64 {
	if len(h) == 0 {
		return 0
	}
	return h[len(h)-1].count
}

// at returns the index of the bucket that contains the quantile q, or -1 if the histogram is empty.
func (h histogram) at(q float64) int {
	if h.count() == 0 {
		return -1
	}
	return slices.IndexFunc(h, func(b bucket) bool { return b.count >= q*h.count() })
}

// quantile returns the upper bound of the quantile's bucket: the exact value is not higher.
func (h histogram) quantile(q float64) float64 {
	i := h.at(q)
	if i < 0 {
		return 0
	}
	return h[i].bound
}

// below returns the lower bound of the quantile's bucket.
func (h histogram) below(q float64) float64 {
	i := h.at(q)
	if i < 1 {
		return 0
	}
	return h[i-1].bound
}

// exactQuantile returns the quantile of unsorted values, 0 if there are none.
func exactQuantile(values []float64, q float64) float64 {
	if len(values) == 0 {
		return 0
	}
	rising := slices.Sorted(slices.Values(values))
	return rising[max(0, int(math.Ceil(q*float64(len(rising))))-1)]
}

// TestQuantiles compares quantiles from Prometheus' text format with the quantiles of the sorted values.
func TestQuantiles(t *testing.T) {
	seed := uint64(time.Now().UnixNano()) % 1_000_000
	rng := rand.New(rand.NewPCG(seed, 2))
	bounds := []float64{0.1, 0.2, 0.5, 1, math.Inf(1)}
	for range 300 {
		early, late := randomDurations(rng), randomDurations(rng)
		was, err := parseHistogram(formatHistogram(bounds, early), "reconcile_seconds")
		if err != nil {
			t.Fatal(err)
		}

		now, err := parseHistogram(formatHistogram(bounds, append(slices.Clone(early), late...)), "reconcile_seconds")
		if err != nil {
			t.Fatal(err)
		}

		h := now.since(was)
		if h.count() != float64(len(late)) {
			t.Fatalf("seed=%d: %v counted, want %d", seed, h.count(), len(late))
		}

		for _, q := range []float64{0.5, 0.99, 1} {
			if is := exactQuantile(late, q); h.quantile(q) < is || h.below(q) >= is {
				t.Fatalf("seed=%d: quantile %v of %v is reported as (%v, %v], want that range to contain %v",
					seed, q, late, h.below(q), h.quantile(q), is)
			}
		}
	}

	var empty histogram
	checkEqual(t, "count of an empty histogram", empty.count(), 0)
	checkEqual(t, "quantile of an empty histogram", empty.quantile(0.99), 0)
}

// randomDurations returns random durations, at least one.
func randomDurations(rng *rand.Rand) []float64 {
	all := make([]float64, 1+rng.IntN(300))
	for i := range all {
		all[i] = rng.ExpFloat64() / 4
	}
	return all
}

// formatHistogram formats a histogram in Prometheus' text format, together with lines of other metrics.
func formatHistogram(bounds, values []float64) string {
	text := "# TYPE reconcile_seconds histogram\nreconcile_seconds_sum{controller=\"a\"} 3\nother_bucket{le=\"0.1\"} " +
		"7\nplain 3\n"
	for _, bound := range bounds {
		n := 0
		for _, v := range values {
			if v <= bound {
				n++
			}
		}
		le := strconv.FormatFloat(bound, 'g', -1, 64)
		text += fmt.Sprintf("reconcile_seconds_bucket{controller=\"a\",le=%q} %d\n", le, n)
	}
	return text
}

// TestAuditedRequests parses lines in the format of the API server, and a section of a file.
func TestAuditedRequests(t *testing.T) {
	line := func(verb, resource, sub, uri string) string {
		return fmt.Sprintf(`{"kind":"Event","stage":"ResponseComplete","verb":%q,"requestURI":%q,`+
			`"user":{"username":"x"},"objectRef":{"resource":%q,"subresource":%q,"namespace":"n","name":"o"},`+
			`"responseStatus":{"metadata":{},"code":200},"requestReceivedTimestamp":"2026-01-01T00:00:00.000000Z"}`+
			"\n", verb, uri, resource, sub)
	}

	before := line("delete", "pods", "", "/before")
	within := line("update", "leases", "", "/lease") +
		line("get", "pods", "", "/pod") +
		line("watch", "pods", "", "/pods?watch=true") +
		line("update", "raftclusters", "status", "/status") +
		line("patch", "events", "", "/event") +
		line("create", "leases", "", "/first") +
		line("patch", "persistentvolumeclaims", "", "/claim?dryRun=All")

	p := &controlPlane{audit: filepath.Join(t.TempDir(), "audit.log")}
	if seen, err := p.auditedRequests(0, p.auditLogSize()); err != nil || len(seen.writes) != 0 {
		t.Errorf("requests without a log file = %v, %v; want no writes and no error", seen, err)
	}
	if err := os.WriteFile(p.audit, []byte(before+within+before+before[:10]), 0o600); err != nil {
		t.Fatal(err)
	}

	seen, err := p.auditedRequests(int64(len(before)), int64(len(before+within)))
	if err != nil {
		t.Fatal(err)
	}
	checkEqual(t, "number of writes", len(seen.writes), 4)
	checkEqual(t, "lease renewals", seen.renewals, 1)
	checkEqual(t, "Pod gets", seen.reads["get pods"], 1)
	checkEqual(t, "Pod watches", seen.reads["watch pods"], 1)
	checkEqual(t, "kinds of reads", len(seen.reads), 2)
	checkEqual(t, "number of cluster reads", len(seen.clusterReads), 2)

	w := "2026-01-01T00:00:00.000000Z update raftclusters/status of n/o: answered 200: /status"
	if seen.writes[0] != w {
		t.Errorf("the first write is reported as %q, want %q", seen.writes[0], w)
	}
	if _, err := p.auditedRequests(0, p.auditLogSize()); err != nil {
		t.Errorf("reading a log whose last line is incomplete: error = %v, want nil", err)
	}
	if _, err := p.auditedRequests(0, p.auditLogSize()+1); err == nil {
		t.Error("reading beyond the end of a truncated log succeeded, want an error")
	}
}
