package lease

import (
	"runtime"
	"testing"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/limit"
)

func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // empties the pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// A member takes kv.Store.MemoryBytes from its clients. That estimate must match what leases take in the store and in
// the leader's lessor, and must fall only when their memory is really free.
func TestMemoryOfLeasesMatchesTheEstimate(t *testing.T) {
	const (
		leases   = limit.DefaultLeases / 4 // the maps are then as full as at the limit
		perBatch = 1000
		slack    = 3 << 20 // for the store's memtables and caches
	)

	lessor := New(options())
	lessor.BeginTerm(1, 0)
	store, err := kv.Open(t.TempDir(), kv.Options{
		MemTableBytes:   256 << 10,
		BlockCacheBytes: 256 << 10,
		OnChange:        func(c kv.Changes) { lessor.ApplyChanges(c.Leases, 0) },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()

	index := uint64(0)
	applyToLeases := func(count int64, commandFor func(id int64) command.Command) {
		for first := int64(1); first <= count; first += perBatch {
			var entries []kv.Entry
			for id := first; id < first+perBatch; id++ {
				index++
				c := commandFor(id)
				c.ID = command.ID{Origin: 1, Incarnation: index, Seq: 1}
				entries = append(entries, kv.Entry{Index: index, Term: 1, Command: c.AppendTo(nil)})
			}
			if _, err := store.Apply(entries, 0, nil); err != nil {
				t.Fatal(err)
			}
		}
	}

	empty := liveHeap()
	checkEstimate := func(wantLeases int) {
		t.Helper()
		used, estimate := liveHeap()-empty, store.MemoryBytes()
		if used > estimate+slack || used < estimate-slack {
			t.Errorf("%d leases take %d bytes, want about the estimate of %d", wantLeases, used, estimate)
		}
		if len(lessor.leases) != wantLeases {
			t.Fatalf("there are %d leases, want %d", len(lessor.leases), wantLeases)
		}
		t.Logf("%d leases take %d bytes, and the estimate is %d", wantLeases, used, estimate)
	}

	applyToLeases(leases, func(id int64) command.Command {
		return command.Command{Grant: &kv.Lease{ID: id, TTL: 3600}}
	})
	checkEstimate(leases)

	applyToLeases(leases-perBatch, func(id int64) command.Command {
		return command.Command{Revoke: &command.Revocation{Leases: []int64{id}}}
	})
	checkEstimate(perBatch)
}
