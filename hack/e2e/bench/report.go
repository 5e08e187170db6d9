package main

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"os"
	"runtime"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// runs are the measurements of one system, in order.
type runs []measurement

// column returns the values of a figure in all runs, with NaN for a run without it.
func (r runs) column(f figure) []number {
	values := make([]number, len(r))
	for i, m := range r {
		v, ok := m.values[f]
		if !ok {
			v = math.NaN()
		}
		values[i] = number(v)
	}
	return values
}

// line is one line of the comparison. Other is the figure of etcd, or of --before or --plain. Ratio is
// Raftsman's figure divided by Other. Verdict is the bar and whether it is met.
type line struct {
	figure
	Raftsman     number   `json:"raftsman"`
	Other        number   `json:"other"`
	Ratio        number   `json:"ratio"`
	Verdict      string   `json:"verdict,omitempty"`
	RaftsmanRuns []number `json:"raftsmanRuns"`
	OtherRuns    []number `json:"otherRuns"`
	RatioRuns    []number `json:"ratioRuns"`
}

// judged returns the number to which the bar applies.
func (l line) judged() float64 {
	if l.bar.own {
		return float64(l.Raftsman)
	}
	return float64(l.Ratio)
}

// number is a float64 that is null in JSON if it is NaN or infinite.
type number float64

// MarshalJSON implements json.Marshaler.
func (n number) MarshalJSON() ([]byte, error) {
	if math.IsNaN(float64(n)) || math.IsInf(float64(n), 0) {
		return []byte("null"), nil
	}
	return json.Marshal(float64(n))
}

// compare returns the table with the median of each system and the median of the ratios of the pairs. Without barred,
// the lines have none of the bars that apply only to a comparison with etcd.
func compare(ours, theirs runs, barred bool) []line {
	var table []line
	seen := map[figure]bool{}
	for _, m := range slices.Concat(ours, theirs) {
		for _, f := range m.order {
			if seen[f] {
				continue
			}

			seen[f] = true
			a, b := ours.column(f), theirs.column(f)
			pairs := ratios(a, b)

			l := line{
				figure:       f,
				Raftsman:     median(a),
				Other:        median(b),
				Ratio:        median(pairs),
				RaftsmanRuns: a,
				OtherRuns:    b,
				RatioRuns:    pairs,
			}
			if !barred && !l.bar.own {
				l.bar = bar{}
			}

			l.Verdict = l.bar.verdict(l.judged())
			table = append(table, l)
		}
	}

	return table
}

func (n number) text(digits int) string {
	if math.IsNaN(float64(n)) {
		return "-"
	}
	return fmt.Sprintf("%.*f", digits, float64(n))
}

// spread returns the minimum and maximum, without NaN values. It returns "" for fewer than two values.
func spread(values []number, digits int) string {
	if len(values) < 2 {
		return ""
	}
	sorted := known(values)
	if len(sorted) == 0 {
		return "-"
	}
	return sorted[0].text(digits) + "–" + sorted[len(sorted)-1].text(digits)
}

func printTable(out io.Writer, other string, table []line) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(w, "workload\tfigure\traftsman\tmin–max\t%s\tmin–max\tunit\tratio\tmin–max\tbar\t\n", other)
	last := ""
	for _, l := range table {
		name := l.Workload
		if name == last {
			name = ""
		}
		last = l.Workload
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t\n", name, l.Quantity,
			l.Raftsman.text(l.digits), spread(l.RaftsmanRuns, l.digits), l.Other.text(l.digits), spread(l.OtherRuns,
				l.digits), l.Unit,
			l.Ratio.text(2), spread(l.RatioRuns, 2), l.Verdict)
	}

	return w.Flush()
}

// machine describes where and when a measurement began.
type machine struct {
	When   time.Time `json:"when"`
	Go     string    `json:"go"`
	Kernel string    `json:"kernel"`
	CPU    string    `json:"cpu"`
	Cores  int       `json:"cores"`
	Load   string    `json:"loadAverage"`
}

func (m machine) String() string {
	return fmt.Sprintf("%s, %s, %d cores, Linux %s, load average %s",
		m.When.UTC().Format(time.DateTime), m.CPU, m.Cores, m.Kernel, m.Load)
}

// conditions describe the environment and the settings of `bench`.
type conditions struct {
	machine
	Pairs    int    `json:"pairs"`
	Keys     int    `json:"keys"`
	Clients  int    `json:"clients"`
	Conns    int    `json:"connections"`
	Other    string `json:"other"`
	TLS      bool   `json:"tls"`
	Measured string `json:"measured"`
	Disk     string `json:"disk"`
}

func (c conditions) String() string {
	return fmt.Sprintf("%v; %d pairs, %d keys, %d clients on %d connections, %s each workload; TLS: %v; %s",
		c.machine, c.Pairs, c.Keys, c.Clients, c.Conns, c.Measured, c.TLS, c.Disk)
}

func observeConditions(p plan, pairs int) conditions {
	return conditions{
		machine:  observeMachine(),
		Pairs:    pairs,
		Keys:     int(p.keys),
		Clients:  p.clients,
		Conns:    p.conns,
		Measured: p.measured.String(),
		Disk:     p.volume.String(),
	}
}

func observeMachine() machine {
	m := machine{
		When:   time.Now(),
		Go:     runtime.Version(),
		Cores:  runtime.NumCPU(),
		Kernel: firstLine("/proc/sys/kernel/osrelease"),
		Load:   firstLine("/proc/loadavg"),
		CPU:    "unknown CPU",
	}
	if text, err := os.ReadFile("/proc/cpuinfo"); err == nil {
		for line := range strings.Lines(string(text)) {
			if name, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
				m.CPU = strings.TrimSpace(value)
			}
		}
	}
	return m
}

func firstLine(path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return "unknown"
	}
	line, _, _ := strings.Cut(string(text), "\n")
	return line
}

// writeJSON writes the conditions and the table to a file.
func writeJSON(path string, c conditions, table []line) error {
	text, err := json.MarshalIndent(struct {
		Conditions conditions `json:"conditions"`
		Figures    []line     `json:"figures"`
	}{c, table}, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(text, '\n'), 0o644)
}
