package replica

import (
	"testing"

	"raftsman.dev/node/raft"
)

// After a new connection to the leader, a follower resends the write and the read that may have been lost. A new
// connection to another member resends nothing.
func TestReconnectRepeatsRequests(t *testing.T) {
	for _, toLeader := range []bool{false, true} {
		w := newCluster(t, 1, 3, Tuning{})
		follower, other := w.followers()[0], w.followers()[1]

		// The follower sends a read and a write to the leader, and the network loses both.
		follower.replica.Barrier([]*Barrier{NewBarrier()})
		_, err := follower.put("k", "v")
		follower.must(err)
		w.inflight = nil

		peer, want := other.id, 0
		if toLeader {
			peer, want = w.leader().id, 2
		}
		follower.replica.Connected(peer, 0)

		// Requests are resent two ticks after a reconnect. An ordinary retry of the read would take 20 ticks.
		for range 4 {
			follower.replica.Tick()
			follower.replica.Pump()
		}
		repeated := 0
		for _, m := range w.inflight {
			switch m.Body.(type) {
			case raft.Forward, raft.ReadRequest:
				repeated++
			}
		}
		if repeated != want {
			t.Errorf("reconnect to the leader = %t: %d requests were resent, want %d", toLeader, repeated, want)
		}
	}
}
