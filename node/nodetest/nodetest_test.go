package nodetest

import "testing"

// TestWriteSurvivesItsLeader is the example of the package documentation.
func TestWriteSurvivesItsLeader(t *testing.T) {
	cluster := StartCluster(t, nil, "a", "b", "c")
	leader := cluster.Leader()
	Put(t, cluster.KV(leader), "k", "v")

	cluster.Crash(leader)
	cluster.Restart(leader)
	cluster.AwaitKeyCount(leader, 1)
}

// TestPortsAreReserved: a port belongs to its test even while nothing listens on it, as when a member is stopped.
func TestPortsAreReserved(t *testing.T) {
	if address := FreeAddress(t); reserve(t, address) {
		t.Errorf("%s was reserved twice", address)
	}
}
