package clientport_test

import (
	"errors"
	"fmt"
	"runtime"
	"testing"

	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/outcome"
	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/clientport"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/limit"
)

// largeResponseTxn returns a transaction of a few hundred bytes that puts one key and reads all keys as often as reads
// says.
func largeResponseTxn(reads int) kv.Txn {
	t := kv.Txn{Success: []kv.Op{{Put: &kv.PutRequest{Key: []byte("small"), Value: []byte("v")}}}}
	for range reads {
		t.Success = append(t.Success, kv.Op{Range: &kv.RangeRequest{Key: []byte{0}, End: []byte{0}}})
	}
	return t
}

// backendOf returns a backend that proposes through a member.
func backendOf(m *nodetest.Member) clientport.Backend {
	return clientport.Backend{Disk: m.Disk, Runner: m.Runner, Writes: admission.NewGate(1 << 20)}
}

// allocated returns how many bytes are allocated while f runs, on all goroutines.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// TestOnlyProposerBuildsResponse: a transaction with a response of 80 MiB allocates that memory on one of three
// members, not on all of them.
func TestOnlyProposerBuildsResponse(t *testing.T) {
	nodetest.SkipUnderRace(t)

	const data, reads = 4 << 20, 20
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	follower := cluster.Member(cluster.Follower())
	putBytes(t, follower, data)

	took := allocated(func() {
		res, err := backendOf(follower).Propose(t.Context(), kv.Command{Txn: largeResponseTxn(reads)}, nil)
		if err != nil || len(res.Responses) != reads+1 {
			t.Fatalf("%d responses, %v", len(res.Responses), err)
		}
		awaitRevision(t, cluster, res.Revision)
	})

	t.Logf("three members have allocated %d MiB for a response of %d MiB", took>>20, reads*data>>20)
	if took > reads*data*3/2 {
		t.Errorf("three members have allocated %d MiB for a response of %d MiB", took>>20, reads*data>>20)
	}
}

// TestReplayBuildsNoResponses: after a crash a member applies the transactions again that its store had not flushed.
// It does not build their responses again.
func TestReplayBuildsNoResponses(t *testing.T) {
	nodetest.SkipUnderRace(t)

	const data, reads = 4 << 20, 20
	cluster := nodetest.StartCluster(t, nil, "a")
	m := cluster.Member("a")
	putBytes(t, m, data)
	_, err := backendOf(m).Propose(t.Context(), kv.Command{Txn: largeResponseTxn(reads)}, nil)
	nodetest.NoError(t, err)

	revision := m.Disk.Store.Revision()
	last := m.Disk.Store.Applied().Index
	if durable, err := m.Disk.Store.DurableIndex(); err != nil || durable >= last {
		t.Fatalf("entry %d of %d is flushed, so nothing is replayed: %v", durable, last, err)
	}

	crashed := nodetest.CopyDir(t, cluster.Config("a").DataDir)
	cluster.Stop("a")
	nodetest.ReplaceDir(t, cluster.Config("a").DataDir, crashed)

	took := allocated(func() {
		cluster.Restart("a")
		cluster.Leader()
		awaitRevision(t, cluster, revision)
	})

	t.Logf("the member has allocated %d MiB for its restart", took>>20)
	if took >= reads*data {
		t.Errorf("the member has allocated %d MiB to replay a transaction with a response of %d MiB",
			took>>20, reads*data>>20)
	}
}

// putBytes puts 64 keys, whose values have that many bytes together.
func putBytes(t *testing.T, m *nodetest.Member, bytes int) {
	t.Helper()
	for i := range 64 {
		op := kv.Op{Put: &kv.PutRequest{Key: fmt.Appendf(nil, "%02d", i), Value: make([]byte, bytes/64)}}
		_, err := backendOf(m).Propose(t.Context(), kv.Command{Txn: kv.Txn{Success: []kv.Op{op}}}, nil)
		nodetest.NoError(t, err)
	}
}

// awaitRevision waits until the store of every member has reached a revision.
func awaitRevision(t *testing.T, cluster *nodetest.Cluster, at kv.Revision) {
	t.Helper()
	nodetest.Eventually(t, fmt.Sprintf("revision %d on every member", at), func() error {
		for name, m := range cluster.Members() {
			if now := m.Disk.Store.Revision(); now < at {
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
	cluster := nodetest.StartCluster(t, nil, "a")
	m := cluster.Member("a")
	putBytes(t, m, 8<<20)
	before := m.Disk.Store.Revision()
	reserved := 0

	_, err := backendOf(m).Propose(t.Context(), kv.Command{Txn: largeResponseTxn(10)}, func(n int) error {
		reserved += n
		if reserved > 16<<20 {
			return outcome.ErrBusy
		}
		return nil
	})
	if !errors.Is(err, outcome.ErrBusy) || m.Disk.Store.Revision() != before {
		t.Errorf("a transaction with a large response: %v, at revision %d after %d",
			err, m.Disk.Store.Revision(), before)
	}

	res, err := m.Runner.Propose(t.Context(), kv.Command{Txn: largeResponseTxn(10)}, 16<<20)
	if err != nil || !res.AnswerTooLarge || res.Revision != before+1 || m.Disk.Store.Revision() != before+1 {
		t.Errorf("a response that has grown: %v, %v, at revision %d", res.AnswerTooLarge, err, m.Disk.Store.Revision())
	}
}

// TestTooMuchWorkStaysOutOfTheLog: the member that receives a transaction beyond the limit of work does not propose it.
func TestTooMuchWorkStaysOutOfTheLog(t *testing.T) {
	m := nodetest.StartCluster(t, nil, "a").Member("a")
	txn := largeResponseTxn(0)
	for range 1000 {
		txn.Compares = append(txn.Compares, kv.Compare{Key: []byte("a"), End: []byte("b")})
	}

	res, err := backendOf(m).Propose(t.Context(), kv.Command{Txn: txn}, nil)
	if !errors.Is(err, limit.ErrWork) {
		t.Errorf("got %v; the result of the entry is %v", err, res.Err)
	}
}
