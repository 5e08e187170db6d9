package config

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// How much garbage may accumulate, in percent of the live memory.
const (
	// Usually most of a member's memory is tables and buffers without pointers, which the garbage collector does not
	// scan. Frequent collections then cost little, and save a quarter of the memory (hack/e2e/bench/findings.md).
	cheapGCPercent = 35
	// Thousands of streams are stacks and pointers. At cheapGCPercent the collector would scan them without a pause.
	// This is Go's default.
	costlyGCPercent = 100
)

// A collection is costly if it scans more than costlyScanBytes, and more than one part in costlyScanShare of the live
// memory.
const (
	costlyScanBytes = 8 << 20
	costlyScanShare = 8
)

// gcPercentFor returns the GC percentage for that many live bytes, of which a collection scans some.
func gcPercentFor(live, scanned uint64) int {
	if scanned > max(costlyScanBytes, live/costlyScanShare) {
		return costlyGCPercent
	}
	return cheapGCPercent
}

// adaptGCPercent replaces the current GC percentage if another one fits, and runs again after the next collection.
func adaptGCPercent(current int) {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/total:bytes"}}
	metrics.Read(samples)

	percent := gcPercentFor(samples[0].Value.Uint64(), samples[1].Value.Uint64())
	if percent != current { // the call stops all goroutines for a moment
		debug.SetGCPercent(percent)
	}

	runtime.AddCleanup(new([64]byte), adaptGCPercent, percent) // a smaller object could share its block with a live one
}
