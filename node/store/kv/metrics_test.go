package kv

import (
	"fmt"
	"testing"

	"raftsman.dev/node/metrics"
	"raftsman.dev/node/metrics/metricstest"
)

// The key count metric includes the keys that were written before a restart.
func TestKeyCount(t *testing.T) { onEachEngine(t, testKeyCount) }

func testKeyCount(t *testing.T, g testEngine) {
	const stored = 100
	key := func(i uint64) string { return fmt.Sprint("k", i) }
	s := mustOpen(t, "s", g.options("s"))
	mustApply(t, s, puts(1, stored, key, "v"))
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}
	mustClose(t, s)

	s = mustOpen(t, "s", g.options("s"))
	defer mustClose(t, s)
	r := metrics.NewRegistry()
	s.RegisterMetrics(r)

	mustApply(t, s, puts(stored+1, stored+4, key, "v"))
	if got := metricstest.Scrape(t, r)["etcd_debugging_mvcc_keys_total"]; got != stored+4 {
		t.Errorf("etcd_debugging_mvcc_keys_total = %g, want %d", got, stored+4)
	}
}
