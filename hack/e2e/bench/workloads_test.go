package main

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/hack/e2e/lib/members"
)

// TestTable: every row has a unique name, and either observe, or clients with one of do and prepare.
func TestTable(t *testing.T) {
	p := plan{keys: 10, clients: 256, sizes: fullSizes}
	var rows []workload
	for _, pt := range p.allParts() {
		rows = append(rows, pt.rows...)
	}

	seen := map[string]bool{}
	for _, wl := range rows {
		if seen[wl.name] || wl.name == "" {
			t.Errorf("row %q has no name or a duplicate one", wl.name)
		}
		seen[wl.name] = true
		repeats := wl.clients > 0 && (wl.do == nil) != (wl.prepare == nil)
		if repeats == (wl.observe != nil) {
			t.Errorf("row %q: %d clients, or not one of do and prepare", wl.name, wl.clients)
		}
	}

	// Scripts use these names with --only.
	for _, old := range []string{"put, 1 client", "put, 256 clients", "get, hot key", "get, random keys"} {
		if !seen[old] {
			t.Errorf("no row %q", old)
		}
	}

	if n := len(distinct(workloads(10, 64))); n != len(workloads(10, 256))-1 {
		t.Errorf("%d rows with --clients=64, want one row less than with 256", n)
	}
}

// TestSelectedParts: a selected row keeps the earlier rows of its part for their set-up, and starts no other part.
func TestSelectedParts(t *testing.T) {
	for flags, want := range map[string][]string{
		"--rows=consumed":           {"queue, fresh", "queue, 50000 consumed"},
		"--rows=load":               {"load, 1000000 keys"},
		"--parts=mutex,500kb":       {"mutex, fresh", "mutex, 50000 earlier keys", "500 KB, puts"},
		"--parts=list --rows=fresh": {"list of 1000, fresh"},
		"--parts=list --rows=put":   nil,
		"--parts=list,unknown":      nil,
	} {
		o, err := parse(strings.Fields("--system=raftsman " + flags))

		var got []string
		if err == nil {
			for _, pt := range o.selectedParts() {
				got = append(got, o.rowNames(pt)...)
			}
		}
		if !slices.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("%s selects %q, want %q; error: %v", flags, got, want, err)
		}
	}
}

func TestFilter(t *testing.T) {
	some := filter{rows: regexp.MustCompile("put|watch")}
	for name, want := range map[string]bool{"put, 1 client": true, "watch, fan-out": true, "get, hot key": false} {
		if got := some.takes(name); got != want {
			t.Errorf("--rows takes %q: %v", name, got)
		}
	}
	one := filter{only: "put, 1 client"}
	if !one.takes("put, 1 client") || one.takes("put, 1 clients") || !(filter{}).takes("any") {
		t.Error("--only matches another row, or an empty filter does not match every row")
	}
}

// TestTallySeveral: an operation counts with all the latencies that it reports.
func TestTallySeveral(t *testing.T) {
	var x tally
	x.add(9, nil)
	x.add(9, nil, 2, 1)
	sum := tally{elapsed: 3 * time.Second}
	sum.merge(x)
	if !slices.Equal(sum.latencies, []time.Duration{1, 2, 9}) || sum.perSecond() != 1 {
		t.Errorf("the merged tally is %+v, want the latencies 1, 2 and 9, and one a second", sum)
	}

	x.counted = 7
	if x.succeeded() != 7 {
		t.Errorf("%d operations, not the 7 that were counted", x.succeeded())
	}
}

// TestRun: only operations that end while the clients are measured count.
func TestRun(t *testing.T) {
	var calls atomic.Int64
	wl := workload{
		name:    "x",
		clients: 3,
		size:    5,
		do: func(ctx context.Context, _ *clientv3.Client, w *worker) error {
			if calls.Add(1)%10 == 0 {
				return errors.New("tenth")
			}
			if len(w.value) != 5 {
				t.Errorf("a value of %d bytes", len(w.value))
			}
			pause(ctx, 100*time.Microsecond)
			w.several = []time.Duration{time.Duration(w.i), 7}
			return nil
		},
	}

	g := &group{Group: &members.Group{}, clients: []*clientv3.Client{nil}}
	got, err := g.run(t.Context(), wl, 1, 5*time.Millisecond, 50*time.Millisecond)
	if err != nil {
		t.Fatal(err)
	}

	n := len(got.latencies)
	if n == 0 || n%2 != 0 || n/2+got.errors >= int(calls.Load()) || got.latencies[n-1] != 7 || got.lastError == nil {
		t.Errorf("%d latencies and %d errors of %d calls", n, got.errors, calls.Load())
	}
}
