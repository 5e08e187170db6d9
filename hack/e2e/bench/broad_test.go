package main

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// TestBroadRows: the names are unique, and the rows with the same security settings need only one pair of clusters.
func TestBroadRows(t *testing.T) {
	seen := map[string]bool{}
	var settings []security
	for _, row := range broadRows(1) {
		if seen[row.name] {
			t.Errorf("two rows have the name %q", row.name)
		}
		seen[row.name] = true
		settings = append(settings, row.security)

		if isVariant := row.overHTTP || row.security != (security{}); isVariant && row.goal != 0 {
			t.Errorf("row %q has the goal %v of its plain variant", row.name, row.goal)
		}
	}

	if runs := slices.Compact(settings); len(runs) != 4 {
		t.Errorf("the clusters are started with the settings %+v, want each of the four once", runs)
	}
}

func TestRouteOf(t *testing.T) {
	want := route{pb.KV_Range_FullMethodName, "/v3/kv/range"}
	if got := routeOf(&pb.RangeRequest{}, false); got != want {
		t.Errorf("route of a range request = %v, want %v", got, want)
	}
	if got := routeOf(&pb.RangeRequest{}, true).method; got != pb.KV_RangeStream_FullMethodName {
		t.Errorf("method of a streamed range request = %s, want RangeStream", got)
	}
}

// TestTakeTurn: every session takes a step even in the shortest turn, and an error ends the turn.
func TestTakeTurn(t *testing.T) {
	sessions := make([]*session, 5)
	var steps atomic.Int64
	got, err := takeTurn(t.Context(), sessions, func(context.Context, *session) error {
		steps.Add(1)
		return nil
	}, 0)
	if err != nil || got.counted != len(sessions) || steps.Load() != int64(len(sessions)) {
		t.Errorf("counted %d of %d steps, want %d; error: %v", got.counted, steps.Load(), len(sessions), err)
	}

	failure := errors.New("failure")
	_, err = takeTurn(t.Context(), sessions, func(context.Context, *session) error { return failure }, time.Hour)
	if !errors.Is(err, failure) {
		t.Errorf("error = %v, want the error of the step", err)
	}
}

func TestPrintWorstFirst(t *testing.T) {
	results := []broadResult{
		{name: "fast", goal: atLeast(2), ratio: 1.5},
		{name: "slow", goal: atLeast(defaultGoal), ratio: 0.5},
		{name: "equal", goal: atLeast(defaultGoal), ratio: 1},
	}
	var out strings.Builder
	if err := printWorstFirst(&out, "etcd", results); err != nil {
		t.Fatal(err)
	}

	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	for i, name := range []string{"slow", "equal", "fast"} {
		if !strings.HasPrefix(lines[i+1], name) {
			t.Errorf("line %d is %q, want the row %s", i+1, lines[i+1], name)
		}
	}
	if got, want := lines[len(lines)-1], "3 rows; median ratio: 1.00; goals missed: 2"; got != want {
		t.Errorf("summary = %q, want %q", got, want)
	}
}
