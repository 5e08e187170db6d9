package runner

import (
	"runtime"
	"sync"
	"testing"

	"raftsman.dev/node/replication/replica"
)

// The barriers of a burst of reads all reach the main loop, in few iterations and therefore in few ReadIndex rounds.
func TestBurstOfBarriersIsGathered(t *testing.T) {
	// With a second processor, the result would depend on how the operating system schedules the threads.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))

	const reads = 100
	in := newInbox()
	var readers sync.WaitGroup
	defer readers.Wait()
	for range reads {
		readers.Go(func() { in.putBarrier(replica.NewBarrier(), true) })
	}

	iterations := 0
	for taken := 0; taken < reads; iterations++ {
		<-in.wake
		taken += len(in.take(arrivals{}).barriers)
	}

	// The scheduler resumes a goroutine that has yielded after at most 61 others.
	if iterations > reads/10 {
		t.Errorf("%d barriers took %d iterations, want at most %d", reads, iterations, reads/10)
	}
}
