package node

import (
	"errors"
	"fmt"
	"runtime"
	"testing"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/server/clientport"
	"raftsman.dev/node/store/kv"
)

// largeResponseTxn returns a transaction of a few hundred bytes that puts one key and reads all keys as often as reads says.
func largeResponseTxn(reads int) kv.Txn {
	t := kv.Txn{Success: []kv.Op{{Put: &kv.PutRequest{Key: []byte("small"), Value: []byte("v")}}}}
	for range reads {
		t.Success = append(t.Success, kv.Op{Range: &kv.RangeRequest{Key: []byte{0}, End: []byte{0}}})
	}
	return t
}

// allocated returns how many bytes are allocated while f runs, on all goroutines.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// TestOnlyProposerBuildsResponse: a transaction with a response of 240 MiB allocates that memory on one of three
// members, not on all of them.
func TestOnlyProposerBuildsResponse(t *testing.T) {
	const data, reads = 4 << 20, 60
	b := newTestCluster(t)
	b.bootstrap(nil, "a", "b", "c")
	follower := b.members[b.follower()]
	b.putBytes(follower, data)
	took := allocated(func() {
		res, err := (clientport.Backend{Disk: follower.disk, Runner: follower.runner}).Propose(t.Context(), kv.Command{Txn: largeResponseTxn(reads)}, nil)
		if err != nil || len(res.Responses) != reads+1 {
			t.Fatalf("%d responses, %v", len(res.Responses), err)
		}
		b.awaitRevision(res.Revision)
	})
	t.Logf("three members have allocated %d MiB for a response of %d MiB", took>>20, reads*data>>20)
	if took > reads*data*3/2 {
		t.Errorf("three members have allocated %d MiB for a response of %d MiB", took>>20, reads*data>>20)
	}
}

// TestReplayBuildsNoResponses: after a crash a member applies the transactions again that its store had not flushed.
// It does not build their responses again.
func TestReplayBuildsNoResponses(t *testing.T) {
	const data, reads = 4 << 20, 60
	b := newTestCluster(t)
	b.bootstrap(nil, "a")
	m := b.members["a"]
	b.putBytes(m, data)
	if _, err := (clientport.Backend{Disk: m.disk, Runner: m.runner}).Propose(t.Context(), kv.Command{Txn: largeResponseTxn(reads)}, nil); err != nil {
		t.Fatal(err)
	}
	revision, last := m.disk.Store.Revision(), m.disk.Store.Applied().Index
	if durable, err := m.disk.Store.DurableIndex(); err != nil || durable >= last {
		t.Fatalf("entry %d of %d is flushed, so nothing is replayed: %v", durable, last, err)
	}
	crashed := copyDir(t, b.configs["a"].DataDir)
	b.stop("a")
	replaceDir(t, b.configs["a"].DataDir, crashed)
	took := allocated(func() {
		b.start(b.configs["a"])
		b.leader()
		b.awaitRevision(revision)
	})
	t.Logf("the member has allocated %d MiB for its restart", took>>20)
	if took > reads*data/2 {
		t.Errorf("the member has allocated %d MiB to replay a transaction with a response of %d MiB", took>>20, reads*data>>20)
	}
}

// putBytes puts 64 keys, whose values have that many bytes together.
func (b *testCluster) putBytes(m *Member, bytes int) {
	b.t.Helper()
	for i := range 64 {
		op := kv.Op{Put: &kv.PutRequest{Key: fmt.Appendf(nil, "%02d", i), Value: make([]byte, bytes/64)}}
		if _, err := (clientport.Backend{Disk: m.disk, Runner: m.runner}).Propose(b.t.Context(), kv.Command{Txn: kv.Txn{Success: []kv.Op{op}}}, nil); err != nil {
			b.t.Fatal(err)
		}
	}
}

// awaitRevision waits until the store of every member has reached a revision.
func (b *testCluster) awaitRevision(at kv.Revision) {
	b.t.Helper()
	b.wait(fmt.Sprintf("revision %d on every member", at), func() error {
		for name, m := range b.members {
			if now := m.disk.Store.Revision(); now < at {
				return fmt.Errorf("%s is at revision %d", name, now)
			}
		}
		return nil
	})
}

// TestLargeResponsesAreRejectedFirst: a transaction is rejected before it changes anything if there is no memory for
// its response. If the response grows beyond the reserved memory afterwards, the result says that the transaction was
// applied.
func TestLargeResponsesAreRejectedFirst(t *testing.T) {
	b := newTestCluster(t)
	b.bootstrap(nil, "a")
	m := b.members["a"]
	b.putBytes(m, 8<<20)
	before, reserved := m.disk.Store.Revision(), 0
	_, err := (clientport.Backend{Disk: m.disk, Runner: m.runner}).Propose(t.Context(), kv.Command{Txn: largeResponseTxn(60)}, func(n int) error {
		if reserved += n; reserved > 16<<20 {
			return outcome.ErrBusy
		}
		return nil
	})
	if !errors.Is(err, outcome.ErrBusy) || m.disk.Store.Revision() != before {
		t.Errorf("a transaction with a large response: %v, at revision %d after %d", err, m.disk.Store.Revision(), before)
	}
	res, err := m.runner.Propose(t.Context(), kv.Command{Txn: largeResponseTxn(60)}, 16<<20)
	if err != nil || !res.AnswerTooLarge || res.Revision != before+1 || m.disk.Store.Revision() != before+1 {
		t.Errorf("a response that has grown: %v, %v, at revision %d", res.AnswerTooLarge, err, m.disk.Store.Revision())
	}
}
