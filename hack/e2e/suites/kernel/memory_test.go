//go:build linux

package kernel

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/node/config"
)

// TestLimitIsDetected: a member derives its sizes from memory.max.
func TestLimitIsDetected(t *testing.T) {
	m := start(t, config.MinMemory)
	values, err := members.Metrics(t.Context(), m.Members[0].Metrics, "raftsman_request_memory_limit_bytes")
	m.must(err)

	if got, want := int64(values[0]), config.SizesFor(config.MinMemory).ClientBytes; got != want {
		t.Errorf("request memory = %d bytes, want %d", got, want)
	}
}

// TestPageCache: the page cache counts against the limit, but the kernel reclaims it in time. A member writes more than
// its limit, starts again, and reads it all.
func TestPageCache(t *testing.T) {
	const keys = config.MinMemory * 5 / 4 / valueBytes
	m := start(t, config.MinMemory)
	m.must(m.put(t.Context(), keys))

	m.must(m.Kill())
	m.must(m.Start(t.Context()))
	kv := pb.NewKVClient(m.connect(m.dial))
	for i := range keys {
		response, err := kv.Range(t.Context(), &pb.RangeRequest{Key: key(i)})
		m.must(err)
		if len(response.Kvs) != 1 {
			t.Fatalf("key %s is missing after the restart", key(i))
		}
	}

	if m.stat("pgsteal") == 0 {
		t.Error("the kernel has reclaimed no page, so the test has not reached the limit")
	}
}

// TestHugePages: a member's heap grows without huge pages. Only the pages that Go's runtime touches before the program
// begins may be huge.
func TestHugePages(t *testing.T) {
	m := start(t, config.MinMemory)
	atStart := m.stat("anon_thp")
	t.Logf("started: %d MiB of anonymous memory, %d MiB of it in huge pages", m.stat("anon")>>20, atStart>>20)

	m.must(m.put(t.Context(), 200))
	huge := m.stat("anon_thp")
	t.Logf("after 20 MB of puts: %d MiB, %d MiB of it in huge pages", m.stat("anon")>>20, huge>>20)
	if huge > atStart {
		t.Errorf("huge pages have grown from %d to %d MiB, want no growth", atStart>>20, huge>>20)
	}
}
