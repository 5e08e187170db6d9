// Package nodetest provides helpers for integration tests. It runs real members inside the test process, with real
// disks and loopback sockets. Most tests that use it are in package integration:
//
//	func TestWriteSurvivesItsLeader(t *testing.T) {
//		cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
//		leader := cluster.Leader()
//		nodetest.Put(t, cluster.KV(leader), "k", "v")
//
//		cluster.Crash(leader)
//		cluster.Restart(leader)
//		cluster.AwaitKeyCount(leader, 1)
//	}
//
// Instead of nil, StartCluster can take a function that modifies each member's configuration.
//
// Helpers that do not return an error fail the test instead, so call them on the test's goroutine. Members,
// connections, ports and directories are released when the test ends. Tests may run in parallel, even across several
// processes.
//
// # Where to look
//
//	Cluster       starts, joins, stops and crashes members, and connects to them
//	Member        a running member: its addresses, and its internal components
//	InVirtualTime runs a test with an in-memory network and a clock that skips all waiting
//	Eventually    polls for a condition, like the Await methods of Cluster; use it instead of sleeping
//	Put, Get      requests that must succeed; Expect checks any other call, Fetch sends HTTP, Watch reads events
//	AuthCluster   a cluster with users and tokens
//	TLSCluster    a cluster with TLS on all ports; Authority issues certificates
//	Repository    a backup location, with checks of what a restore returns
//	CopyDir       copies a data directory; MountVolume, with the build tag root, makes a small disk
//	FlipText      damages the log or the store of a member
//	Process       a member in a child process, for tests of its memory or its limits
//
// # The race detector
//
// `make race ALL=yes` runs every test that does not call SkipUnderRace.
//
// Run the race detector with -cpu 1, as `make race` does, to avoid a problem in Go 1.26. In virtual time, a timer that
// is already due fires on the goroutine that creates or reads it, and all timers in a synctest bubble share one race
// detector context. If two timers fire at once, the process dies with SIGSEGV or "ThreadSanitizer: CHECK failed". That
// is likely with zero-duration timers, and possible with any timers that expire at the same instant.
package nodetest
