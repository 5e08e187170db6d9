//go:build linux

package torture

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// counts are what one kind of client has seen, from the start of the fault until all clients are served again. They
// contain no judgement, so that the judgement can change without a new recording of etcd.
type counts struct {
	Requests    int
	Failed      int   `json:",omitempty"`
	OutageMs    int64 // the longest time in which one client had no successful request
	Leases      int
	LostLeases  int `json:",omitempty"`
	lostOverdue int // the lost leases that were overdue; see heldLease
	// RecoveryMs has, for each series of requests, the time from the end of the fault until a new request succeeded.
	// If none did, it is the time until the clients stopped.
	RecoveryMs []int64
	Watches    []streamCounts `json:",omitempty"`
	Renewals   []streamCounts `json:",omitempty"`
	Locks      []lockResult   `json:",omitempty"`
}

// streamCounts are what has happened to one watch or renewal stream.
type streamCounts struct {
	Ends      int   `json:",omitempty"`
	SilenceMs int64 // the longest time for which the stream owed an event or an answer
	Behind    bool  `json:",omitempty"` // the watch still lacked events at the end of the trial
}

func (c *counts) addRequests(p period, requests []request) {
	served := cmp.Or(firstSuccess(requests, p.healed), p.stopped)
	c.RecoveryMs = append(c.RecoveryMs, served.Sub(p.healed).Milliseconds())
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

	seen := streamCounts{Ends: len(slices.DeleteFunc(slices.Clone(s.ends), p.began.After))}
	if s.watched != nil {
		seen.SilenceMs = longestLag(s.watched, puts, now).Milliseconds()
		seen.Behind = s.revision < lastRevision(puts)
		c.Watches = append(c.Watches, seen)
		return
	}

	silence := s.waited
	if !s.asked.IsZero() {
		silence = max(silence, now.Sub(s.asked))
	}
	seen.SilenceMs = silence.Milliseconds()
	c.Renewals = append(c.Renewals, seen)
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
	for _, s := range x.mu.streams {
		all[s.kind].addStream(x.period, s, puts, now)
	}
	return all
}

// loss is something of which no kind of client may have more than on etcd.
type loss string

const (
	failedRequests loss = "failed requests"
	lostStreams    loss = "lost streams"
	brokenWatches  loss = "broken watches"
	lostLeases     loss = "lost leases"
	failedWaiters  loss = "failed waiters"
	blockedLocks   loss = "blocked locks"
	recoveryTime   loss = "seconds to recover"
)

func losses() []loss {
	return []loss{failedRequests, lostStreams, brokenWatches, lostLeases, failedWaiters, blockedLocks, recoveryTime}
}

// of returns how many were lost, and how many there were. recoveryTime has no total.
func (c *counts) of(l loss) (lost, total int) {
	switch l {
	case failedRequests:
		return c.Failed, c.Requests
	case lostStreams:
		// A stream counts once. Otherwise the result would depend on how quickly the client opens it again.
		return countIf(slices.Concat(c.Watches, c.Renewals), func(s streamCounts) bool {
			return s.Ends > 0 || s.SilenceMs > serviceBound.Milliseconds()
		})
	case brokenWatches:
		// A watch that is silent during the fault on etcd, and then continues, does not excuse a watch that ends.
		return countIf(c.Watches, func(s streamCounts) bool { return s.Ends > 0 || s.Behind })
	case lostLeases:
		return c.LostLeases, c.Leases
	case failedWaiters:
		return countIf(c.Locks, func(r lockResult) bool { return r.WaiterFailed })
	case blockedLocks:
		return countIf(c.Locks, func(r lockResult) bool { return r.Blocked })
	default:
		var longest time.Duration
		for _, ms := range c.RecoveryMs {
			longest = max(longest, time.Duration(ms)*time.Millisecond)
		}
		return wholeSeconds(longest), 0
	}
}

func wholeSeconds(d time.Duration) int { return int(d.Round(time.Second) / time.Second) }

func countIf[T any](all []T, matches func(T) bool) (count, total int) {
	for _, item := range all {
		if matches(item) {
			count++
		}
	}
	return count, len(all)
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
	if l == recoveryTime {
		limit += wholeSeconds(timeNoise)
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

// judgeByEtcd records the deficits that fail the trial. In a repetition, these are the deficits of both runs: with
// hundreds of comparisons, a few exceed the noise of three runs by chance.
func (x *trial) judgeByEtcd() {
	for _, d := range x.figures.deficits(x.etcd) {
		reason, limit := x.excuse(d)
		switch {
		case reason != "":
			x.note("more %v than on etcd (at most %d), because %s", d, limit, reason)
		case x.first != nil && !slices.Contains(x.first.deficits, d):
			x.note("more %v than on etcd, only in the second run", d)
		default:
			x.deficits = append(x.deficits, d)
		}
	}
}

const kindsHeader = "\n| fault | system | client | without service | failed requests | lost streams | broken watches " +
	"| lost leases | failed waiters | blocked locks | seconds to recover |\n" +
	"| --- | --- | --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: |\n"

// kindLines returns a line of the second table for each kind of client that has lost something, here or on etcd.
func (x *trial) kindLines() (lines string) {
	if x.err != nil || x.row.mild != nil {
		return ""
	}

	for _, k := range kinds() {
		c := x.figures.Kinds[k]
		line := fmt.Sprintf("| %s | %s | %s | %s |", x.row.name, x.system.Name, k, seconds(c.outage()))
		noticed := false
		for _, l := range losses() {
			lost, total := c.of(l)
			etcd := lostInRuns(x.etcd, k, l)
			worst := slices.Max(append(etcd, lost))

			switch {
			case l == recoveryTime:
				line += fmt.Sprintf(" %d %v |", lost, etcd)
				noticed = noticed || worst > wholeSeconds(timeNoise)
			case total == 0:
				line += " |"
			default:
				line += fmt.Sprintf(" %d of %d %v |", lost, total, etcd)
				noticed = noticed || worst > 0
			}
		}
		if noticed {
			lines += line + "\n"
		}
	}
	return lines
}
