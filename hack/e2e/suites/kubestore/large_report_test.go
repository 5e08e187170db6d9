package kubestore

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/hack/e2e/lib/plots"
)

var systems = []string{"raftsman", "etcd"}

// writeReport writes the tables and plots of the saved results that have the size of latest, and returns the tables.
func writeReport(dir string, latest largeResult) (string, error) {
	var results []largeResult
	for _, system := range systems {
		text, err := os.ReadFile(filepath.Join(dir, system+".json"))
		if errors.Is(err, os.ErrNotExist) {
			continue
		}

		var r largeResult
		if err := errors.Join(err, json.Unmarshal(text, &r)); err != nil {
			return "", fmt.Errorf("read the samples of %s: %w", system, err)
		}
		if r.Nodes == latest.Nodes && r.Pods == latest.Pods {
			results = append(results, r)
		}
	}

	var tables strings.Builder
	fmt.Fprintf(&tables, "# Kubernetes with %d nodes and %d Pods\n", latest.Nodes, latest.Pods)
	printRuns(&tables, results)
	printLatencies(&tables, results)
	printGrowth(&tables, results)

	err := os.WriteFile(filepath.Join(dir, "report.md"), []byte(tables.String()), 0o644)
	return tables.String(), errors.Join(err, plotUsage(dir, results), plotLatency(dir, results))
}

func printHeader(w io.Writer, columns ...string) {
	fmt.Fprintf(w, "\n| %s |\n|%s\n", strings.Join(columns, " | "), strings.Repeat(" --- |", len(columns)))
}

func printRuns(w io.Writer, results []largeResult) {
	printHeader(w, "store", "minutes", "leaders killed", "members replaced", "writes/s", "new Pods/s",
		"busy cores of the machine", "restore", "result")

	for _, r := range results {
		restore := "not confirmed"
		if r.RestoredKeys > 0 {
			restore = fmt.Sprintf("equal in all %d keys", r.RestoredKeys)
		}
		verdict := "FAILED"
		if r.Passed {
			verdict = "passed"
		}

		end := r.seconds()
		all := r.total("", end)
		fmt.Fprintf(w, "| %s | %.1f | %.0f | %.0f | %.0f | %.1f | %.2f | %s | %s |\n",
			r.System, end/60, r.total(leaderKilled, end)["intervals"], r.total(memberReplaced, end)["intervals"],
			all.rate("writes count"), all.rate("scheduled"), all.rate("cpu seconds"), restore, verdict)
	}
}

// printLatencies compares intervals of the same kind. Whole runs are not comparable: a shorter run has as many faults
// in less time, and a younger store.
func printLatencies(w io.Writer, results []largeResult) {
	shortest := math.Inf(1)
	for _, r := range results {
		shortest = min(shortest, r.seconds())
	}

	fmt.Fprint(w, "\n## Latencies of the API server\n\n"+
		"Each cell has the mean, and the bound of the histogram's bucket with the 99th percentile, in ms.\n")
	printHeader(w, "intervals", "store", "seconds", "writes", "gets and lists", "requests to the store", "errors (5xx)")

	printRows := func(title, faultName string, until float64) {
		for _, r := range results {
			c := r.total(faultName, until)
			fmt.Fprintf(w, "| %s | %s | %.0f | %s | %s | %s | %.0f |\n", title, r.System, c["seconds"],
				c.latency("writes"), c.latency("reads"), c.latency("store"), c["errors"])
		}
	}

	printRows(fmt.Sprintf("%s, first %.0f min", noFault, shortest/60), noFault, shortest)
	for _, name := range []string{noFault, leaderKilled, leaderMoved, memberReplaced} {
		printRows(name, name, math.Inf(1))
	}
}

func (c counters) latency(class string) string {
	if c[class+" count"] == 0 {
		return "none"
	}
	return fmt.Sprintf("%.1f, ≤ %.0f", c.mean(class), c.bound(class, 0.99))
}

func printGrowth(w io.Writer, results []largeResult) {
	fmt.Fprint(w, "\n## Growth of the members\n\n"+
		"The figures are means. Of a member that was restarted, only the disk counts.\n")
	printHeader(w, "store", "quantity", "member", "middle third", "last third", "limit", "levels off")

	for _, r := range results {
		for _, q := range quantities {
			for _, g := range r.growths(q) {
				verdict := "NO"
				if r.Duration < minGrowthRun {
					verdict = "not checked: short run"
				} else if g.levelled() {
					verdict = "yes"
				}

				fmt.Fprintf(w, "| %s | %s (%s) | m%d | %.0f | %.0f | %.0f | %s |\n",
					r.System, q.title, q.unit, g.member, g.middle, g.last, g.limit, verdict)
			}
		}
	}
}

func plotUsage(dir string, results []largeResult) (err error) {
	for _, q := range quantities {
		var lines []plots.Line
		for _, r := range results {
			for member := range members.Size {
				lines = append(lines, r.usageLine(q, member))
			}
		}

		title := q.title + " of each member (thick line: never killed)"
		err = errors.Join(err, plots.Write(filepath.Join(dir, "large-"+q.name+".svg"), title, q.unit, lines))
	}
	return err
}

func (r largeResult) usageLine(q quantity, member int) plots.Line {
	line := plots.Line{System: r.System, Thin: member != survivor}
	if member == survivor {
		line.Label = r.System
	}

	for _, s := range r.Samples {
		line.Points = append(line.Points, plots.Point{X: s.Counters["seconds"], Y: s.Members[member].Usage[q.name]})
	}
	return line
}

func plotLatency(dir string, results []largeResult) error {
	var lines []plots.Line
	for _, r := range results {
		line := plots.Line{System: r.System, Label: r.System}
		for n := 1; n < len(r.Samples); n++ {
			if mean := r.interval(n).mean("writes"); !math.IsNaN(mean) {
				line.Points = append(line.Points, plots.Point{X: r.Samples[n].Counters["seconds"], Y: mean})
			}
		}
		lines = append(lines, line)
	}

	return plots.Write(filepath.Join(dir, "large-latency.svg"), "Mean latency of the API server's writes", "ms", lines)
}

// TestReportOfFailedRuns: a run with a leak, and a run that ended before its first sample, get tables and plots.
func TestReportOfFailedRuns(t *testing.T) {
	dir := t.TempDir()
	leaking := modelResult("memory", 1, func(_ int, _, age float64) float64 { return 100 + age })
	must(t, leaking.save(dir))
	must(t, largeResult{System: "etcd"}.save(dir))

	text, err := writeReport(dir, leaking)
	must(t, err)
	if !strings.Contains(text, "| m0 | 122 | 137 | 134 | NO |") || strings.Count(text, "FAILED") != 2 {
		t.Errorf("the report does not show the failures:\n%s", text)
	}

	_, err = os.Stat(filepath.Join(dir, "large-memory.svg"))
	must(t, err)
}

// TestLatenciesOfIntervals: a row has only the requests of its intervals, and neither watches nor the setup.
func TestLatenciesOfIntervals(t *testing.T) {
	var r largeResult
	add := func(faultName string, fast, all, seconds int) {
		c, err := requestCounters(fmt.Sprintf(`
apiserver_request_duration_seconds_bucket{verb="PUT",le="0.025"} %[1]d
apiserver_request_duration_seconds_bucket{verb="PUT",le="2"} %[2]d
apiserver_request_duration_seconds_count{verb="PUT"} %[2]d
apiserver_request_duration_seconds_sum{verb="PUT"} %[3]d
apiserver_request_duration_seconds_sum{verb="WATCH"} %[2]d
`, fast, all, seconds))
		must(t, err)

		c["seconds"] = float64(10 * len(r.Samples))
		r.Samples = append(r.Samples, clusterSample{Fault: faultName, Counters: c})
	}
	add(noFault, 0, 100, 50)
	add(noFault, 100, 200, 51)
	add(leaderKilled, 190, 300, 61)
	add(noFault, 290, 400, 63)

	for want, c := range map[string]counters{
		"10.0, ≤ 25":    r.total(noFault, 20),
		"15.0, ≤ 25":    r.total(noFault, 30),
		"100.0, ≤ 2000": r.total(leaderKilled, 30),
		"none":          r.total(memberReplaced, 30),
	} {
		if got := c.latency("writes"); got != want {
			t.Errorf("the latency is %q, want %q", got, want)
		}
	}
}
