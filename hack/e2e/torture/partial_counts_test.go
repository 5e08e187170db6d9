//go:build linux

package torture

import (
	"fmt"
	"slices"
	"time"
)

// counts are what one kind of client has seen, from the start of the fault until all witnesses are served again. They
// contain no judgement, so that the judgement can change without a new recording of etcd.
type counts struct {
	Requests   int
	Failed     int   `json:",omitempty"`
	OutageMs   int64 // the longest time in which one client had no successful request
	Leases     int
	LostLeases int `json:",omitempty"`
	// For each stream: how often it ended, and the longest time for which it owed an event or an answer.
	Ends      []int   `json:",omitempty"`
	SilenceMs []int64 `json:",omitempty"`
}

func (c *counts) addRequests(p period, requests []request) {
	c.OutageMs = max(c.OutageMs, p.longestGap(requests).Milliseconds())
	for _, r := range between(requests, p.began, p.stopped) {
		c.Requests++
		if r.failed() {
			c.Failed++
		}
	}
}

// addStream adds a stream. If it is a watch, it should have received the events of the puts.
func (c *counts) addStream(p period, s *stream, puts []request, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()

	silence := s.waited
	if !s.asked.IsZero() {
		silence = max(silence, now.Sub(s.asked))
	}
	if s.watched != nil {
		silence = longestLag(s.watched, puts, now)
	}

	c.Ends = append(c.Ends, len(slices.DeleteFunc(slices.Clone(s.ends), p.began.After)))
	c.SilenceMs = append(c.SilenceMs, silence.Milliseconds())
}

func (c *counts) outage() time.Duration { return time.Duration(c.OutageMs) * time.Millisecond }

// countKinds counts requests and streams, and leaves the leases to countLeases. No request may be running.
func (x *trial) countKinds(now time.Time) map[kind]*counts {
	all := map[kind]*counts{}
	for _, k := range kinds() {
		all[k] = &counts{}
	}

	puts := between(x.witnesses[x.size()].puts, x.began, x.stopped)
	for _, w := range x.witnesses {
		c := all[w.kind]
		c.addRequests(x.period, w.puts)
		c.addRequests(x.period, w.gets)

		// Chance has placed the watch of the witness with all endpoints, so only the bounds apply to it.
		if w.kind == goService {
			c.addStream(x.period, &w.stream, puts, now)
		}
	}
	for _, c := range x.callers {
		all[c.kind].addRequests(x.period, c.calls)
	}
	for _, s := range x.streams {
		all[s.kind].addStream(x.period, s, puts, now)
	}
	return all
}

// loss is something of which no kind of client may have more than on etcd.
type loss string

const (
	failedRequests loss = "failed requests"
	lostStreams    loss = "lost streams"
	lostLeases     loss = "lost leases"
)

func losses() []loss { return []loss{failedRequests, lostStreams, lostLeases} }

// of returns how many were lost, and how many there were.
func (c *counts) of(l loss) (lost, total int) {
	switch l {
	case failedRequests:
		return c.Failed, c.Requests
	case lostLeases:
		return c.LostLeases, c.Leases
	}

	// A stream counts once. Otherwise the result would depend on how quickly the client opens it again.
	for i, ends := range c.Ends {
		if ends > 0 || c.SilenceMs[i] > serviceBound.Milliseconds() {
			lost++
		}
	}
	return lost, len(c.Ends)
}

// requestNoise is the requests that happen to be running when a fault begins or ends. Three runs often have none.
const requestNoise = 2

// allowed returns the largest loss that is within the noise of etcd's runs: the worst run, plus the difference between
// the worst and the best. After 10, 12 and 15 failed requests, that is 15 + 5, and requestNoise.
func allowed(etcd []figures, k kind, l loss) int {
	runs := lostInRuns(etcd, k, l)
	limit := 2*slices.Max(runs) - slices.Min(runs)
	if l == failedRequests {
		limit += requestNoise
	}
	return limit
}

func lostInRuns(runs []figures, k kind, l loss) (all []int) {
	for _, f := range runs {
		lost, _ := f.Kinds[k].of(l)
		all = append(all, lost)
	}
	return all
}

// deficit is a loss of one kind of client that exceeds what etcd's runs allow.
type deficit struct {
	kind kind
	loss loss
}

func (d deficit) String() string { return fmt.Sprintf("%s (%s)", d.loss, d.kind) }

// deficits compares the figures with etcd's runs of the same row. Without such runs there are none.
func (f figures) deficits(etcd []figures) (all []deficit) {
	if len(etcd) == 0 {
		return nil
	}

	for _, k := range kinds() {
		for _, l := range losses() {
			if lost, _ := f.Kinds[k].of(l); lost > allowed(etcd, k, l) {
				all = append(all, deficit{kind: k, loss: l})
			}
		}
	}
	return all
}

// exception is an accepted deficit.
type exception struct {
	rows   []string
	kinds  []kind
	losses []loss
	reason string
}

// exceptions returns the cases in which etcd stays ahead. docs/concepts/high-availability.md lists them for users.
func exceptions() []exception {
	withoutRetries := []kind{plainGRPC, plainHTTP}

	return []exception{
		{
			rows:   []string{"11. states differ: the alarm CORRUPT is raised for F"},
			kinds:  kinds(),
			losses: losses(),
			reason: "CORRUPT also rejects renewals and changes of roles",
		},
		{
			rows: []string{
				"round trip of 1.5 s on L",
				"round trip of 1.5 s on F",
				"bandwidth of 100 kbit/s on F",
				"packet loss of 30% on L",
			},
			kinds:  withoutRetries,
			losses: []loss{lostStreams},
			reason: "a slow member ends its streams, so that their clients move",
		},
		{
			rows:   []string{"cut on all", "MTU black hole on all"},
			kinds:  withoutRetries,
			losses: []loss{lostStreams},
			reason: "each member must assume that the others serve",
		},
		{
			rows:   []string{"round trip of 1.5 s on all", "packet loss of 30% on all"},
			kinds:  withoutRetries,
			losses: []loss{lostLeases},
			reason: "the cluster still commits, and so lets leases expire",
		},
		{
			// No member takes part in this. The client gives up its connection a second before the probe fails, and
			// one of three new connections goes to the same member, where it waits for 20 s. etcd's runs show both.
			rows:   []string{"L reaches neither members nor clients", "F reaches neither members nor clients"},
			kinds:  []kind{goService},
			losses: losses(),
			reason: "the Service has by chance chosen the unreachable member again",
		},
	}
}

// excuse returns the reason for which a deficit is accepted in a row, or "".
func (d deficit) excuse(r row) string {
	for _, e := range exceptions() {
		if slices.Contains(e.losses, d.loss) && slices.Contains(e.kinds, d.kind) && slices.Contains(e.rows, r.name) {
			return e.reason
		}
	}
	return ""
}

// judgeByEtcd records the deficits that fail the trial. In a repetition, these are the deficits of both runs: with
// hundreds of comparisons, a few exceed the noise of three runs by chance.
func (x *trial) judgeByEtcd() {
	for _, d := range x.figures.deficits(x.etcd) {
		reason := d.excuse(x.row)
		switch {
		case reason != "":
			x.note("more %v than on etcd, because %s", d, reason)
		case x.first != nil && !slices.Contains(x.first.deficits, d):
			x.note("more %v than on etcd, only in the second run", d)
		default:
			x.deficits = append(x.deficits, d)
		}
	}
}

const kindsHeader = `
| fault | system | client | without service | failed requests | lost streams | lost leases |
| --- | --- | --- | ---: | ---: | ---: | ---: |
`

// kindLines returns a line of the second table for each kind of client that has lost something, here or on etcd.
func (x *trial) kindLines() (lines string) {
	if x.err != nil || x.row.mild != nil {
		return ""
	}

	for _, k := range kinds() {
		c := x.figures.Kinds[k]
		line := fmt.Sprintf("| %s | %s | %s | %s |", x.row.name, x.system.Name, k, seconds(c.outage()))
		worst := 0
		for _, l := range losses() {
			lost, total := c.of(l)
			etcd := lostInRuns(x.etcd, k, l)
			line += fmt.Sprintf(" %d of %d %v |", lost, total, etcd)
			worst = max(worst, slices.Max(append(etcd, lost)))
		}
		if worst > 0 {
			lines += line + "\n"
		}
	}
	return lines
}
