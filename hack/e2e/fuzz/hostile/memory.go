package main

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// sampleMemoryEvery is short, because a burst fills the sockets for less than a second.
const sampleMemoryEvery = 50 * time.Millisecond

// watchMemory fails if the memory that the kernel cannot reclaim from a member exceeds its limit before ctx ends.
// cgroup v2 would kill that member. Version 1 would not, because it does not count sockets against the limit.
func (r *run) watchMemory(ctx context.Context, member int) error {
	group := r.cluster.Cgroup(member)
	for ; ctx.Err() == nil; pause(ctx, sampleMemoryEvery) {
		anonymous, anonymousErr := group.Anonymous()
		sockets, socketsErr := group.Sockets()
		if err := errors.Join(anonymousErr, socketsErr); err != nil {
			return err
		}

		r.mu.Lock()
		r.mostInSockets = max(r.mostInSockets, sockets)
		r.mu.Unlock()

		if anonymous+sockets > uint64(r.cluster.memory) {
			return fmt.Errorf("%d MiB of anonymous memory and %d MiB in sockets exceed the limit of %d MiB",
				anonymous>>20, sockets>>20, r.cluster.memory>>20)
		}
	}
	return nil
}

// takeMostInSockets returns the most bytes that the sockets of one member have held since the last call.
func (r *run) takeMostInSockets() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()

	most := r.mostInSockets
	r.mostInSockets = 0
	return most
}
