//go:build linux

package torture

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"raftsman.dev/node/server/etcdapi/v3lockpb"
)

// TestFiguresShowMisses: a client sends one request a second during a fault of 30 s. The bounds accept a short outage,
// and detect a long one, lasting failures and a late watch.
func TestFiguresShowMisses(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	p := period{began: at(0), healed: at(30), stopped: at(30)}

	for name, c := range map[string]struct {
		fails    func(second int64) bool
		watchLag int64
		want     []string
	}{
		"short outage": {fails: func(s int64) bool { return s < 9 }, watchLag: 9},
		"long outage":  {fails: func(s int64) bool { return s < 11 }, want: []string{"too long without service"}},
		"every third":  {fails: func(s int64) bool { return s%3 == 0 }, want: []string{"requests keep failing"}},
		"late watch":   {fails: func(int64) bool { return false }, watchLag: 11, want: []string{"stale watch"}},
		"no recovery": {
			fails: func(s int64) bool { return s > 15 },
			want:  []string{"requests keep failing", "too long without service"},
		},
	} {
		w := &witness{name: allEndpoints, stream: stream{watched: map[int64]time.Time{}}}
		for second := range int64(30) {
			r := request{began: at(second), ended: at(second)}
			if !c.fails(second) {
				r.revision = second + 1
				w.watched[r.revision] = at(second + c.watchLag)
			}
			w.puts = append(w.puts, r)
			w.gets = append(w.gets, r)
		}

		if got := p.summarize([]*witness{w}, at(60)).misses(row{}); !slices.Equal(got, c.want) {
			t.Errorf("%s: misses %q, want %q", name, got, c.want)
		}
	}
}

func TestHasWarning(t *testing.T) {
	for line, want := range map[string]bool{
		`{"level":"WARN","peer":"m1"}`:                      true,
		`{"level":"error","msg":"m1 is down"}`:              true,
		`{"level":"WARN","msg":"slow request","name":"m1"}`: false,
		`{"level":"warning","peer":"m10"}`:                  false,
		`{"level":"info","error":"m1 is down"}`:             false,
	} {
		if hasWarning(line, "m1") != want {
			t.Errorf("%s: want %v", line, want)
		}
	}
}

// TestUntimedRow: a long outage and the lease that it costs are only reported. The other bounds still hold.
func TestUntimedRow(t *testing.T) {
	slow := figures{Outage: 2 * serviceBound, StaleWatch: 2 * serviceBound, LostLeases: 1}
	if got := slow.misses(row{untimed: true}); len(got) > 0 {
		t.Errorf("a long outage misses %q", got)
	}

	broken := figures{LostLeases: 1, LeaderChanges: maxLeaderChanges + 1}
	want := []string{"leadership flaps", "lost leases"}
	if got := broken.misses(row{untimed: true}); !slices.Equal(got, want) {
		t.Errorf("misses %q, want %q", got, want)
	}
}

// TestGeneratedRowsAreMild: a seed always gives the same row, whose fault is short or shared.
func TestGeneratedRowsAreMild(t *testing.T) {
	for seed := range uint64(1000) {
		r := mildRow(seed)
		if again := mildRow(seed); again.name != r.name || *again.mild != *r.mild {
			t.Fatalf("%q became %q", r.name, again.name)
		}
		if len(r.on) < r.mild.size && r.mild.stall >= 5*r.mild.election {
			t.Errorf("%q is not mild", r.name)
		}
	}
}

// TestOnlyElectionsAndStallsExcuseFailures: a stall lasts from second 10 to 20, and an election ends at second 40.
func TestOnlyElectionsAndStallsExcuseFailures(t *testing.T) {
	const (
		get   = pb.KV_Range_FullMethodName
		renew = pb.Lease_LeaseKeepAlive_FullMethodName
	)
	at := func(second int64) time.Time { return time.Unix(second, 0) }

	h := mildHistory{stalls: []interval{{at(10), at(20)}}, lag: 3 * time.Second}
	for second := range int64(60) {
		h.puts = append(h.puts, request{began: at(second), ended: at(second), term: uint64(1 + second/40)})
	}

	for _, c := range []struct {
		method   string
		from, to int64
		err      error
		want     string
	}{
		{get, 10, 17, rpctypes.ErrGRPCTimeout, ""},
		{get, 19, 26, rpctypes.ErrGRPCTimeout, "failed request"},
		{get, 10, 17, rpctypes.ErrGRPCNoLeader, "no leader reported without an election"},
		{get, 12, 12, rpctypes.ErrGRPCRequestTooManyRequests, "failed request"},
		{get, 38, 39, rpctypes.ErrGRPCNoLeader, ""},
		{get, 38, 39, rpctypes.ErrGRPCUnhealthy, "failed request"},
		{get, 41, 42, rpctypes.ErrGRPCLeaderChanged, ""},
		{get, 50, 51, rpctypes.ErrGRPCLeaderChanged, "failed request"},
		{renew, 0, 39, rpctypes.ErrGRPCNoLeader, ""},
		{renew, 0, 50, rpctypes.ErrGRPCNoLeader, "ended stream"},
		{pb.Watch_Watch_FullMethodName, 0, 39, rpctypes.ErrGRPCNoLeader, "ended stream"},
		{v3lockpb.Lock_Lock_FullMethodName, 0, 39, nil, "ended Lock call"},
	} {
		if got := h.judge(failedCall{interval{at(c.from), at(c.to)}, c.method, c.err}); got != c.want {
			t.Errorf("%s from %d to %d with %v: %q, want %q", c.method, c.from, c.to, c.err, got, c.want)
		}
	}
}

func TestWaitsBehind(t *testing.T) {
	if !waitsBehind(3*time.Second, 4*time.Second, time.Millisecond) {
		t.Error("a small list that takes nearly as long as a large list is accepted")
	}
	if waitsBehind(3*time.Second, 4*time.Second, 3*time.Second) {
		t.Error("a stall of all reads counts as waiting for large lists")
	}
}

// withHTTPCounts returns figures in which only the HTTP clients have seen something.
func withHTTPCounts(c counts) figures {
	f := figures{Kinds: map[kind]*counts{}}
	for _, k := range kinds() {
		f.Kinds[k] = &counts{}
	}
	f.Kinds[plainHTTP] = &c
	return f
}

// TestDeficits: on etcd, 10 to 15 requests fail, and a watch is silent but continues, and the client recovers in 2 s.
func TestDeficits(t *testing.T) {
	var etcd []figures
	for _, failed := range []int{10, 15, 12} {
		etcd = append(etcd, withHTTPCounts(counts{
			Failed:     failed,
			Watches:    []streamCounts{{SilenceMs: 25_000}},
			RecoveryMs: []int64{2000},
		}))
	}

	for name, c := range map[string]struct {
		seen counts
		want []deficit
	}{
		"within the noise": {seen: counts{Failed: 22}},
		"beyond the noise": {counts{Failed: 23}, []deficit{{plainHTTP, failedRequests}}},
		"one lease":        {counts{LostLeases: 1}, []deficit{{plainHTTP, lostLeases}}},
		"a late watch":     {seen: counts{Watches: []streamCounts{{SilenceMs: 30_000}}}},
		"an ended watch":   {counts{Watches: []streamCounts{{Ends: 1}}}, []deficit{{plainHTTP, brokenWatches}}},
		"a stuck watch":    {counts{Watches: []streamCounts{{Behind: true}}}, []deficit{{plainHTTP, brokenWatches}}},
		"a failed waiter":  {counts{Locks: []lockResult{{WaiterFailed: true}}}, []deficit{{plainHTTP, failedWaiters}}},
		"a blocked lock":   {counts{Locks: []lockResult{{Blocked: true}}}, []deficit{{plainHTTP, blockedLocks}}},
		"quick recovery":   {seen: counts{RecoveryMs: []int64{4000, 0}}},
		"slow recovery":    {counts{RecoveryMs: []int64{5000, 0}}, []deficit{{plainHTTP, recoveryTime}}},
		"one stream ends, and another is silent": {
			counts{Renewals: []streamCounts{{Ends: 1}, {SilenceMs: 11_000}}},
			[]deficit{{plainHTTP, lostStreams}},
		},
	} {
		if got := withHTTPCounts(c.seen).deficits(etcd); !slices.Equal(got, c.want) {
			t.Errorf("%s: deficits %v, want %v", name, got, c.want)
		}
	}
}

// TestExceptionsAreBounded: a slow member excuses the leases of its own client, but not a fourth lease.
func TestExceptionsAreBounded(t *testing.T) {
	for lost, wantFailure := range map[int]bool{3: false, 4: true} {
		x := &trial{
			row:     row{name: "MTU black hole on F"},
			etcd:    []figures{withHTTPCounts(counts{})},
			figures: withHTTPCounts(counts{}),
		}
		x.figures.Kinds[goSingle] = &counts{Leases: 9, LostLeases: lost}

		x.judgeByEtcd()
		if x.failed() != wantFailure {
			t.Errorf("%d lost leases: failed=%v, want %v", lost, x.failed(), wantFailure)
		}
	}
}

// TestSlowHandoverIsBounded: the first put of a new term succeeds after 6 s, so clients have 16 s in that row only.
func TestSlowHandoverIsBounded(t *testing.T) {
	handover := period{began: time.Unix(10, 0)}.timeToNewTerm([]request{
		{ended: time.Unix(18, 0), term: 3},
		{ended: time.Unix(9, 0), term: 2},
		{ended: time.Unix(11, 0), term: 2},
		{ended: time.Unix(16, 0), term: 3},
	})

	for _, c := range []struct {
		row    string
		outage time.Duration
		misses int
	}{
		{slowHandoverRow, 16 * time.Second, 0},
		{slowHandoverRow, 17 * time.Second, 1},
		{"cut on L", 11 * time.Second, 1},
	} {
		f := figures{Outage: c.outage, handover: handover}
		if got := f.misses(row{name: c.row}); len(got) != c.misses {
			t.Errorf("%s with an outage of %v misses %q", c.row, c.outage, got)
		}
	}
}

func TestExceptionsNameExistingRows(t *testing.T) {
	for _, e := range exceptions() {
		for _, name := range e.rows {
			if !slices.ContainsFunc(fixedRows(), func(r row) bool { return r.name == name }) {
				t.Errorf("an exception refers to the unknown row %q", name)
			}
		}
	}
}

// TestRecordingKeepsOtherRows: each new run replaces the oldest run of its own row.
func TestRecordingKeepsOtherRows(t *testing.T) {
	file := filepath.Join(t.TempDir(), "etcd.jsonl")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	read := func() *column {
		c, err := readColumn(file)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}

	rows := fixedRows()
	var runs []figures
	for i, r := range []row{rows[0], rows[1], rows[1], rows[1], rows[1]} {
		runs = append(runs, withHTTPCounts(counts{Failed: i}))
		if err := read().add(r.name, runs[i]); err != nil {
			t.Fatal(err)
		}
	}

	want := map[string][]figures{rows[0].name: runs[:1], rows[1].name: runs[2:]}
	if got := read().runs; !reflect.DeepEqual(got, want) {
		t.Errorf("stored %v, want %v", got, want)
	}
}
