package kubestore

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"raftsman.dev/hack/e2e/lib/members"
)

// largeResult is all that a run on one system has recorded.
type largeResult struct {
	System       string
	Nodes        int
	Pods         int
	Duration     time.Duration // as planned
	Passed       bool
	RestoredKeys int // 0 unless the restore equals the store
	Samples      []clusterSample
}

// clusterSample is the state at the end of an interval.
type clusterSample struct {
	Fault      string // with which the interval began
	Unfinished int    // rollouts
	Members    []memberSample
	Counters   counters
}

type memberSample struct {
	PID   int
	Usage map[string]float64 // by the name of a quantity
}

// counters are values that only rise, by name. The difference of two samples describes the time between them. The
// latencies of a class of requests have the names "writes count", "writes sum", "writes le 0.005" and so on.
type counters map[string]float64

func (r largeResult) save(dir string) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, r.System+".json"), text, 0o644)
}

func (c *largeCluster) takeSample(began time.Time, faultName string) {
	s := clusterSample{Fault: faultName}
	c.await("the API server reports its metrics", func(ctx context.Context) error {
		text, err := get(ctx, c.web, c.url+"/metrics")
		if err == nil {
			s.Counters, err = requestCounters(text)
		}
		return err
	})
	s.Counters["seconds"] = time.Since(began).Seconds()

	proc, err := procfs.NewDefaultFS()
	must(c.t, err)
	machine, err := proc.Stat()
	must(c.t, err)
	cpu := machine.CPUTotal
	s.Counters["cpu seconds"] = cpu.User + cpu.Nice + cpu.System + cpu.IRQ + cpu.SoftIRQ

	for i := range c.group.Members {
		s.Members = append(s.Members, c.sampleMember(i))
	}
	c.await("the API server lists the Deployments", func(ctx context.Context) (err error) {
		s.Unfinished, err = c.unfinishedRollouts(ctx)
		return err
	})

	c.result.Samples = append(c.result.Samples, s)
}

func (c *largeCluster) sampleMember(i int) memberSample {
	m := c.group.Members[i]
	var values []float64
	c.await(m.Name+" reports its metrics", func(ctx context.Context) (err error) {
		values, err = members.Metrics(ctx, m.Metrics,
			"process_resident_memory_bytes", "go_goroutines", "process_open_fds")
		return err
	})

	return memberSample{
		PID: c.group.Process(i).Pid,
		Usage: map[string]float64{
			"memory":     values[0] / (1 << 20),
			"goroutines": values[1],
			"files":      values[2],
			"disk":       members.Allocated(m.Dir) / (1 << 20),
		},
	}
}

var bucketBound = regexp.MustCompile(`[{,]le="([^"]+)"`)

// requestCounters extracts the counters from the metrics of an API server.
func requestCounters(text string) (counters, error) {
	// Parsing all lines would take CPU time from the cluster that is being measured.
	var needed strings.Builder
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "apiserver_request_total") || requestClass(line) != "" {
			needed.WriteString(line)
		}
	}
	m, err := parseMetrics(strings.NewReader(needed.String()))
	if err != nil {
		return nil, err
	}

	c := counters{
		"scheduled": m.sum("apiserver_request_total", `subresource="binding"`, `code="201"`),
		"errors":    m.sum("apiserver_request_total", `code="5`),
	}
	for _, s := range m {
		class := requestClass(s.name + s.labels)
		if class == "" {
			continue
		}

		_, part, _ := strings.Cut(s.name, "_seconds_")
		if part == "bucket" {
			part = "le " + bucketBound.FindStringSubmatch(s.labels)[1]
		}
		c[class+" "+part] += s.value
	}
	return c, nil
}

// requestClass returns the class of the requests whose latency a series has. It returns "" for other series, for
// watches, and for requests that name no resource, such as /metrics.
func requestClass(series string) string {
	switch {
	case strings.HasPrefix(series, "etcd_request_duration_seconds_"):
		return "store"
	case !strings.HasPrefix(series, "apiserver_request_duration_seconds_"):
		return ""
	case strings.Contains(series, `verb="WATCH"`), strings.Contains(series, `,resource=""`):
		return ""
	case strings.Contains(series, `verb="GET"`), strings.Contains(series, `verb="LIST"`):
		return "reads"
	default:
		return "writes"
	}
}

// interval returns how much the counters rose in the interval that ends with sample n.
func (r largeResult) interval(n int) counters {
	rise := counters{}
	for name, value := range r.Samples[n].Counters {
		rise[name] = value - r.Samples[n-1].Counters[name]
	}
	return rise
}

// total adds up the intervals that began with a fault, or all intervals for "". They must end by the second until.
func (r largeResult) total(faultName string, until float64) counters {
	sum := counters{}
	for n, s := range r.Samples {
		selected := faultName == "" || s.Fault == faultName
		if n == 0 || !selected || s.Counters["seconds"] > until {
			continue
		}

		sum["intervals"]++
		for name, rise := range r.interval(n) {
			sum[name] += rise
		}
	}
	return sum
}

// seconds returns the time of the last sample.
func (r largeResult) seconds() float64 {
	if len(r.Samples) == 0 {
		return 0
	}
	return r.Samples[len(r.Samples)-1].Counters["seconds"]
}

func (r largeResult) progress() string {
	last := len(r.Samples) - 1
	s := r.Samples[last]
	rise := r.interval(last)
	usage := s.Members[survivor].Usage

	return fmt.Sprintf("%s %.0f/%.0fs: %.0f writes/s of %.0f ms, %.0f errors, %d rollouts, %.1f cores; "+
		"m0: %.0f MiB, %.0f goroutines, %.0f files, disk %.0f MiB; %s",
		r.System, r.seconds(), r.Duration.Seconds(), rise.rate("writes count"), rise.mean("writes"), rise["errors"],
		s.Unfinished, rise.rate("cpu seconds"),
		usage["memory"], usage["goroutines"], usage["files"], usage["disk"], s.Fault)
}

func (c counters) rate(name string) float64 { return c[name] / c["seconds"] }

// mean returns the mean latency of a class of requests, in milliseconds.
func (c counters) mean(class string) float64 { return 1000 * c[class+" sum"] / c[class+" count"] }

// bound returns the upper bound of the bucket that has a quantile, in milliseconds. The API server's buckets are wide
// (5, 25, 50, 100 ms and so on), so an interpolated value would suggest a precision that it does not have.
func (c counters) bound(class string, quantile float64) float64 {
	lowest := math.Inf(1)
	for name, count := range c {
		seconds, err := strconv.ParseFloat(strings.TrimPrefix(name, class+" le "), 64)
		isBucket := err == nil
		if isBucket && count >= quantile*c[class+" count"] {
			lowest = min(lowest, 1000*seconds)
		}
	}
	return lowest
}
