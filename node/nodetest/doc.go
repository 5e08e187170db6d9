// Package nodetest runs real members inside a test's process, with real disks and with sockets on the loopback device.
// The tests that use it to start members are in package integration:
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
// In place of nil, StartCluster takes a function that changes the settings of each member.
//
// A function that does not return an error fails the test instead, so call it on the test's goroutine. Members,
// connections, ports and directories are released when the test ends. Tests may run in parallel, also in several
// processes.
//
// # Where to look
//
//	Cluster       starts, joins, stops and crashes members, and connects to them
//	Member        a running member: its addresses, and its components for what the ports do not show
//	InVirtualTime runs a test with a network in memory and a clock that skips all waiting
//	Eventually    waits for a condition, as the Await methods of Cluster do; tests do not sleep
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
// Run the race detector with -cpu 1, as `make race` does. In virtual time, a timer that is already due fires on the
// goroutine that creates or reads it, and all timers of a bubble share one context of the race detector (Go 1.26). If
// two fire at once, the process ends with SIGSEGV or "ThreadSanitizer: CHECK failed". Timers of 0 make that likely, and
// timers that end at the same instant make it possible.
package nodetest
