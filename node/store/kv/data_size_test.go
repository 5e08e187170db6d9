package kv

import (
	"math/rand/v2"
	"testing"

	"raftsman.dev/hack/seeds"
	"raftsman.dev/node/store/engine/memory"
)

// A running store counts its data size with each write and each GC step, and a store that opens counts it from the
// history. Both must agree, or a restart could block writes that were allowed before.
func TestDataBytesSurviveARestart(t *testing.T) {
	for _, seed := range seeds.Of(t, 8) {
		rng := rand.New(rand.NewPCG(seed, 1))
		options := memoryOptions(memory.New())
		options.MeasureData = true
		options.PartialBatchBytes = 1 << 10
		s := mustOpen(t, "s", options)

		var log entryBuilder
		for step := range 200 {
			key := numbered(rng.IntN(50))
			var entry Entry
			switch rng.IntN(20) {
			case 0:
				entry = log.compact(s.Revision())
			case 1:
				entry = log.entry(deleteRangeOf(string(key), "z"))
			case 2:
				entry = log.entry(deleteOf(key))
			default:
				entry = log.put(string(key), string(noise(rng.IntN(12))))
			}
			mustApply(t, s, []Entry{entry})
			_, err := s.GC(1 + rng.IntN(10))
			must(t, err)

			if step%20 != 0 {
				continue
			}
			before := s.DataBytes()
			must(t, s.Flush())
			mustClose(t, s)
			s = mustOpen(t, "s", options)
			if got := s.DataBytes(); got != before {
				t.Fatalf("seed %d, step %d: DataBytes = %d after a restart, want %d", seed, step, got, before)
			}
		}
		mustClose(t, s)
	}
}
