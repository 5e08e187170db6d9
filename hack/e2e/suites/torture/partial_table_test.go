//go:build linux

package torture

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// The bounds.
const (
	// serviceBound is how long a client may be without service, or its watch stale, while a healthy majority exists.
	serviceBound = 10 * time.Second
	// maxLateFailures is the share of requests that may fail after serviceBound for the client with all endpoints. If
	// it keeps using a sick member, it is never without service for long, but loses a third of its requests.
	maxLateFailures = 0.1
	// Leadership may change when a fault begins and when it ends.
	maxLeaderChanges = 2
	// A fault of all members may reach one of them first, so each connection may be closed twice. The connections of
	// the client with all endpoints count double, because a member turns the first new attempt away.
	// A member that is cut off also sends GOAWAY to its two connections, every 4 s from about 9 s on.
	maxReconnections = 2*(size+2*size) + 2*size*int((faultDuration-9*time.Second)/(4*time.Second))
)

// Smaller differences between the systems count as noise. An election alone takes between one and two seconds.
const (
	timeNoise     = 2 * time.Second
	failureNoise  = 0.05
	latencyNoise  = 20 * time.Millisecond
	latencyFactor = 1.5
)

// figures are the results of a trial. tableLegend defines those that are printed. etcdFile has the exported fields.
type figures struct {
	Version       string // of the system
	Outage        time.Duration
	Failures      float64
	lateFailures  float64       // see maxLateFailures
	Latency       time.Duration // requestTimeout if most puts failed
	StaleWatch    time.Duration
	Leases        int
	LostLeases    int
	LeaderChanges int
	handover      time.Duration // until the first put succeeded in a later term, or 0
	Reconnections int
	// needlesslyUnready means that late in the fault, most puts succeeded while the Service had no endpoints.
	needlesslyUnready bool

	Kinds map[kind]*counts
}

// summarize computes the figures that follow from the requests and watches. No request may be running.
func (p period) summarize(witnesses []*witness, now time.Time) (f figures) {
	var all, puts []request
	for _, w := range witnesses {
		own := slices.Concat(w.puts, w.gets)
		all = append(all, own...)
		puts = append(puts, w.puts...)
		f.Outage = max(f.Outage, p.longestGap(w.puts), p.longestGap(w.gets))
		if w.name == allEndpoints {
			f.lateFailures = share(between(own, p.began.Add(serviceBound), p.healed), request.failed)
		}
	}
	f.Failures = share(between(all, p.began, p.healed), request.failed)
	f.LeaderChanges = laterTerms(puts)
	f.handover = p.timeToNewTerm(puts)

	for _, w := range witnesses {
		w.mu.Lock()
		f.StaleWatch = max(f.StaleWatch, longestLag(w.watched, between(puts, p.began, p.stopped), now))
		w.mu.Unlock()
	}

	// The end of the fault rescues the puts of its last seconds, so they do not count. A brief fault has no others.
	late := between(puts, p.began.Add(serviceBound), p.healed.Add(-requestTimeout))
	if len(late) == 0 {
		late = between(puts, p.began, p.healed)
	}
	f.Latency = medianLatency(late)
	f.needlesslyUnready = share(late, func(r request) bool { return !r.failed() && r.noEndpoints }) > 0.5
	return f
}

// laterTerms counts the terms after the first in which puts have succeeded. The members' own metric would also count
// each return of a follower to the same leader.
func laterTerms(puts []request) int {
	terms := map[uint64]bool{}
	for _, r := range puts {
		if !r.failed() {
			terms[r.term] = true
		}
	}
	return max(len(terms)-1, 0)
}

// timeToNewTerm returns the time from the start of the fault until a put succeeded in a later term, or 0 if none did.
func (p period) timeToNewTerm(puts []request) time.Duration {
	byEnd := func(a, b request) int { return a.ended.Compare(b.ended) }

	var term uint64
	for _, r := range slices.SortedFunc(slices.Values(puts), byEnd) {
		if r.ended.After(p.began) && r.term > term {
			return r.ended.Sub(p.began)
		}
		term = max(term, r.term)
	}
	return 0
}

// longestGap returns the longest time in which none of the requests succeeded.
func (p period) longestGap(requests []request) (longest time.Duration) {
	last := p.began
	for _, r := range requests {
		if !r.failed() && r.ended.After(last) {
			longest = max(longest, r.ended.Sub(last))
			last = r.ended
		}
	}
	return max(longest, p.stopped.Sub(last))
}

// longestLag returns the longest time between the success of a put and its event.
func longestLag(watched map[int64]time.Time, puts []request, now time.Time) (longest time.Duration) {
	for _, r := range puts {
		if r.failed() {
			continue
		}
		arrived, ok := watched[r.revision]
		if !ok {
			arrived = now
		}
		longest = max(longest, arrived.Sub(r.ended))
	}
	return longest
}

// between returns the requests that began between two times.
func between(requests []request, from, to time.Time) []request {
	outside := func(r request) bool { return r.began.Before(from) || r.began.After(to) }
	return slices.DeleteFunc(slices.Clone(requests), outside)
}

func share(requests []request, counts func(request) bool) float64 {
	count := 0
	for _, r := range requests {
		if counts(r) {
			count++
		}
	}
	return float64(count) / float64(max(len(requests), 1))
}

// medianLatency counts a failed request as one that took requestTimeout.
func medianLatency(requests []request) time.Duration {
	var latencies []time.Duration
	for _, r := range requests {
		if !r.failed() {
			latencies = append(latencies, r.ended.Sub(r.began))
		}
	}

	slices.Sort(latencies)
	if middle := len(requests) / 2; middle < len(latencies) {
		return latencies[middle]
	}
	return requestTimeout
}

// misses returns the bounds of a row that the figures miss.
func (f figures) misses(r row) []string {
	stable := r.expect == served || r.expect == noFlapping
	timed := r.isTimed()
	// A client that may wait for longer than serviceBound cannot renew its lease in time.
	keepsLeases := timed || (r.expect == served && f.Outage <= serviceBound)

	return trueKeys(map[string]bool{
		"too long without service":       timed && f.Outage > f.outageBound(r),
		"requests keep failing":          timed && f.lateFailures > maxLateFailures,
		"stale watch":                    timed && f.StaleWatch > f.outageBound(r),
		"lost leases":                    keepsLeases && f.LostLeases > f.leaseBound(r),
		"connections flap":               r.expect.lacksMajority() && f.Reconnections > maxReconnections,
		"leadership flaps":               stable && f.LeaderChanges > maxLeaderChanges,
		"serves, but no member is ready": f.needlesslyUnready,
		"L stays the leader":             r.newLeader && f.LeaderChanges == 0,
		"needless leader change":         r.sameLeader && f.LeaderChanges > 0,
	})
}

// behind returns the figures that are worse than etcd's beyond the noise. Unlike deficits, they are only reported.
func (f figures) behind(etcd figures) []string {
	return trueKeys(map[string]bool{
		"time without service": f.Outage > etcd.Outage+timeNoise,
		"failed requests":      f.Failures > etcd.Failures+failureNoise,
		"latency":              float64(f.Latency-latencyNoise) > latencyFactor*float64(etcd.Latency),
		"stale watch":          f.StaleWatch > etcd.StaleWatch+timeNoise,
		"lost leases":          f.LostLeases > etcd.LostLeases,
		"leader changes":       f.LeaderChanges > etcd.LeaderChanges+maxLeaderChanges,
	})
}

func trueKeys(conditions map[string]bool) []string {
	maps.DeleteFunc(conditions, func(_ string, holds bool) bool { return !holds })
	return slices.Sorted(maps.Keys(conditions))
}

const tableHeader = "| fault | system | without service | failed | put latency | stale watch | lost leases " +
	"| leader changes | reconnections | remarks |\n" +
	"| --- | --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: | --- |\n"

const tableLegend = `
L is the leader when the fault begins, and F a follower. A fault lasts 25 s unless its row gives a time. Link faults
affect the traffic between members, and distances are round-trip times. In the rows "CPU for", the member shares that
time with a busy process. The data directories are in memory, so an fsync takes only the time that its row adds.

The first table shows four clients, and of etcd's stored runs the one with the median time without service.
One client has all endpoints, and one is on each member as behind a Service. Each sends a put of 2 KB
and a linearizable get every second with a timeout of 5 s, watches all puts, and renews a lease of 15 s. They use etcd's
Go client with a DialKeepAliveTime of 10 s and a DialKeepAliveTimeout of 3 s.

- Without service: the longest time in which one client had no successful put, or no successful get; at best 1 s.
- Failed: the share of all requests that began during the fault and failed.
- Put latency: the median from 10 s after the start of the fault to 5 s before its end, or in all of a short fault.
- Stale watch: the longest time between the success of a put and its event at any client.
- Lost leases: expired, or given up by the client because no renewal was confirmed within the TTL.
- Leader changes: the terms after the first in which a put succeeded.
- Reconnections: new connections of the four clients, which begin with six.

The second table shows each kind of client that has lost something, with etcd's stored runs in brackets. Beside the four
clients, it has others that call Put, Range, Txn, Delete, Grant, Lock and RoleAdd in turn, watch, and renew 54 leases of
10 s. They continue until all of them are served again, or for 30 s after the fault.

- Failed requests: these include the requests that reach their timeout.
- Lost streams: the application saw the stream end, or waited more than 10 s for an event or a renewal.
- Broken watches: the application saw the watch end, or the watch did not catch up after the fault.
- Failed waiters: Lock and Campaign calls that waited during the fault, and did not get the lock when it was released.
- Blocked locks: a new client could not acquire the lock after the holder and any successful waiter had released it.
- Seconds to recover: from the end of the fault until the last client had a successful new request. Some clients send
  a request only every 2 s, and 30 or more means that a client may not have recovered at all.

The kinds of client are:

- Go: etcd's client, behind the Service, with all endpoints, behind HAProxy with the sample configuration, or with one
  member as its only endpoint.
- One-shot gRPC: has one endpoint, sends no metadata, and never reopens a stream or repeats a call. It renews each lease
  on a separate stream. Its Lock and Campaign calls have long leases, which it keeps if the call fails.
- Plain gRPC: round robin over all endpoints, without retries.
- HTTP: the JSON gateway behind the Service, without retries. It takes each chunk of a watch for one message.

A row with a seed is a generated mild fault. Its clients send twice as many requests, list keys, and wait for locks that
they must get after the fault. Their requests have a timeout of 15 s, and their leases grow with an election timeout
above 1 s.
`

// withStoredRuns adds a stored run of etcd after each trial of Raftsman that has any.
func withStoredRuns(trials []*trial) (all []*trial) {
	for _, x := range trials {
		all = append(all, x)
		if x.isEtcd() || len(x.etcd) == 0 {
			continue
		}

		runs := slices.SortedFunc(slices.Values(x.etcd), func(a, b figures) int {
			return cmp.Compare(a.Outage, b.Outage)
		})
		stored := &trial{row: x.row, figures: runs[len(runs)/2]}
		stored.system.Name = "etcd"
		stored.note("stored, version %s", stored.figures.Version)
		all = append(all, stored)
	}
	return all
}

// markdownTable returns the tables of finished trials. A trial of etcd follows the trial of Raftsman for the same row.
func markdownTable(trials []*trial) string {
	byKind := kindsHeader
	for _, x := range trials {
		byKind += x.kindLines()
	}

	trials = withStoredRuns(trials)
	table := tableHeader
	for i, x := range trials {
		name := x.row.name
		if i > 0 && trials[i-1].row.name == name {
			name = ""
		}

		var behind []string
		if !x.isEtcd() && i+1 < len(trials) && trials[i+1].row.name == name && trials[i+1].err == nil {
			behind = x.figures.behind(trials[i+1].figures)
		}
		table += x.tableLine(name, behind) + "\n"
	}
	return table + byKind + tableLegend
}

func (x *trial) tableLine(name string, behind []string) string {
	if x.err != nil {
		return fmt.Sprintf("| %s | %s | | | | | | | | not measured |", name, x.system.Name)
	}

	remarks := slices.Clone(x.mu.notes)
	if name != "" && x.row.expect.lacksMajority() {
		remarks = append(remarks, "no healthy majority")
	}
	if name != "" && x.row.untimed {
		remarks = append(remarks, "no bound on the times")
	}
	if len(x.mu.misses) > 0 {
		remarks = append(remarks, "**misses:** "+strings.Join(x.mu.misses, ", "))
	}
	for _, d := range x.deficits {
		remarks = append(remarks, fmt.Sprint("**more than on etcd:** ", d))
	}
	if len(behind) > 0 {
		remarks = append(remarks, "**behind etcd:** "+strings.Join(behind, ", "))
	}

	f := x.figures
	latency := fmt.Sprintf("%d ms", f.Latency.Milliseconds())
	if f.Latency >= requestTimeout {
		latency = "most fail"
	}
	return fmt.Sprintf("| %s | %s | %s | %.0f%% | %s | %s | %d of %d | %d | %d | %s |",
		name, x.system.Name, seconds(f.Outage), 100*f.Failures, latency, seconds(f.StaleWatch),
		f.LostLeases, f.Leases, f.LeaderChanges, f.Reconnections, strings.Join(remarks, "; "))
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.1f s", d.Seconds()) }
