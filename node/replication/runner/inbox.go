package runner

import (
	"sync"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/replica"
)

// inbox collects the input of the main loop. It has no size limit of its own: the replica bounds the proposals, and the
// transport the messages (Peers.AwaitReceived).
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

// put adds to the arrivals and wakes the main loop. add runs under the lock. It does not escape, so that a function
// literal costs no allocation.
func (i *inbox) put(add func(*arrivals)) {
	i.mu.Lock()
	add(&i.mu.arrivals)
	i.mu.Unlock()
	signal(i.wake)
}

// call runs f on the main loop, after the other input of that iteration.
func (i *inbox) call(f func(*replica.Replica)) {
	i.put(func(a *arrivals) { a.calls = append(a.calls, f) })
}

// take returns the arrivals and replaces them by an empty set that reuses the memory of spare.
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

// deliver passes the arrivals to the replica. The results of its log writer and applier come first.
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

// signal wakes a loop, unless a signal to it is pending already.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
