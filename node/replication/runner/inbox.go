package runner

import (
	"runtime"
	"sync"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/replica"
	"raftsman.dev/node/wait"
)

// inbox collects input for the main loop. It needs no size limit, because the replica limits the number of proposals
// and the transport limits the messages (see Peers.AwaitReceived).
type inbox struct {
	wake chan struct{}
	mu   struct {
		sync.Mutex
		arrivals
	}
}

// arrivals is the input that has arrived since the main loop's last iteration.
type arrivals struct {
	written   []replica.WriteResult
	applied   []replica.ApplyResult
	messages  []raft.Message
	proposals []*replica.Proposal
	barriers  []*replica.Barrier
	calls     []func(*replica.Replica)
}

func newInbox() *inbox { return &inbox{wake: make(chan struct{}, 1)} }

// put calls add under the lock to add input, and wakes the main loop. add does not escape, so passing a function
// literal does not allocate.
func (i *inbox) put(add func(*arrivals)) {
	i.mu.Lock()
	add(&i.mu.arrivals)
	i.mu.Unlock()
	wait.Wake(i.wake)
}

// putBarrier adds a barrier. If gather is set, the goroutines that are ready to run may add their barriers before the
// main loop is woken, so that all of them share one ReadIndex round.
//
// Go runs a goroutine that has just been woken before all others. Without the yield, each of the first reads of a burst
// would therefore get a round of its own, whose messages cost several times as much as the read. Unlike a timer, the
// yield takes no time on a member that has nothing else to run. With 64 clients, it saves 4 to 9 % of the CPU time.
func (i *inbox) putBarrier(b *replica.Barrier, gather bool) {
	i.mu.Lock()
	i.mu.barriers = append(i.mu.barriers, b)
	first := len(i.mu.barriers) == 1
	i.mu.Unlock()

	if !first { // the caller that added the first barrier wakes the main loop, which takes all of them
		return
	}
	if gather {
		runtime.Gosched()
	}
	wait.Wake(i.wake)
}

// call schedules f to run on the main loop, after that iteration's other input.
func (i *inbox) call(f func(*replica.Replica)) {
	i.put(func(a *arrivals) { a.calls = append(a.calls, f) })
}

// take returns the collected input, and replaces it with an empty set that reuses the memory of spare.
func (i *inbox) take(spare arrivals) arrivals {
	empty := arrivals{
		written:   replica.Reuse(spare.written),
		applied:   replica.Reuse(spare.applied),
		messages:  replica.Reuse(spare.messages),
		proposals: replica.Reuse(spare.proposals),
		barriers:  replica.Reuse(spare.barriers),
		calls:     replica.Reuse(spare.calls),
	}

	i.mu.Lock()
	defer i.mu.Unlock()

	a := i.mu.arrivals
	i.mu.arrivals = empty
	return a
}

// deliver passes the input to the replica, starting with the results from the log writer and the applier.
func (a *arrivals) deliver(r *replica.Replica) {
	for _, w := range a.written {
		r.HandleWritten(w)
	}

	for _, t := range a.applied {
		r.HandleApplied(t)
	}

	r.Receive(a.messages)
	r.Propose(a.proposals)
	r.Barrier(a.barriers)
	for _, call := range a.calls {
		call(r)
	}
}
