package kv

import (
	"context"
	"fmt"
	"testing"

	"raftsman.dev/node/metrics"
	"raftsman.dev/node/metrics/metricstest"
)

// TestKeyCount: a reopened store counts its keys only after a scrape, and includes the writes before, during and after
// the scan.
func TestKeyCount(t *testing.T) { onEachEngine(t, testKeyCount) }

func testKeyCount(t *testing.T, g testEngine) {
	const stored = keysPerScan + 10
	key := func(i uint64) string { return fmt.Sprint("k", i) }
	s := mustOpen(t, "s", g.options("s"))
	mustApply(t, s, puts(1, stored, key, "v"))
	if n, known := s.Keys(); n != stored || !known {
		t.Errorf("a new store has %d keys (known: %t), want %d", n, known, stored)
	}
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}
	mustClose(t, s)

	s = mustOpen(t, "s", g.options("s"))
	defer mustClose(t, s)
	r := metrics.NewRegistry()
	s.RegisterMetrics(r)

	added := uint64(0)
	addKey := func(context.Context) error {
		added++
		mustApply(t, s, puts(stored+added, stored+added, key, "v"))
		return nil
	}
	if err := s.CountKeys(t.Context(), addKey); err != nil || added > 0 {
		t.Fatalf("before any scrape, the store has scanned %d parts: %v", added, err)
	}
	if n, exists := metricstest.Scrape(t, r)["etcd_debugging_mvcc_keys_total"]; exists {
		t.Errorf("%g keys are reported before they are counted", n)
	}

	_ = addKey(t.Context())
	if err := s.CountKeys(t.Context(), addKey); err != nil {
		t.Fatal(err)
	}
	_ = addKey(t.Context())

	if got := metricstest.Scrape(t, r)["etcd_debugging_mvcc_keys_total"]; got != stored+4 {
		t.Errorf("%g keys are reported, want %d", got, stored+4)
	}
}
