// Package integration contains the tests that start real members, with real disks and sockets, through package
// nodetest. Each file covers one subject. A test that needs no member belongs next to the code that it tests.
//
// The tests share one package because that builds much faster. Go links a binary for each package with tests. If such a
// package also has internal tests, Go compiles all packages between it and nodetest a second time.
//
// Build tags specify what else a test needs:
//
//	(none)       only Go, and a few seconds                           make test
//	integration  a real etcd, or a large volume of data or requests   make test-integration
//	root         root on Linux, to mount small volumes or change IDs  make test-root
//
// A test that waits for elections or timeouts calls inVirtualTime, so that the waiting takes no real time. Tests that
// use real sockets, several clusters, or a load that never pauses must run in real time.
//
// Every test calls t.Parallel, with two exceptions. A test runs alone if it measures or changes the whole process, such
// as its allocations or its user. A test also runs alone if it keeps the CPUs busy, as the tests with much data do: all
// members share one Go scheduler, so the requests of other tests would wait for CPU time. To run one test:
//
//	go test ./node/integration -run TestWriteSurvivesItsLeader
package integration
