// Package integration has only tests: those that start real members, with real disks and sockets (package nodetest).
// Each file has one subject. A test that needs no member belongs beside the code that it tests.
//
// They are in one package because that builds much faster. Go links a program for each package with tests, and compiles
// the packages between nodetest and a tested package a second time if that package also has tests inside it.
//
// Build tags say what else a test needs:
//
//	(none)       only Go, and a few seconds                           make test
//	integration  a real etcd, or a large volume of data or requests   make test-integration
//	root         root on Linux, to mount small volumes or change IDs  make test-root
//
// A test that waits for elections or timeouts calls inVirtualTime, and then waits for nothing. Tests of sockets, of
// several clusters, or with a load that never pauses need real time.
//
// A test calls t.Parallel, with two exceptions. It runs alone if it measures or changes the whole process, such as its
// allocations or its user. It also runs alone if it keeps the processors busy, as those of volume do: all members share
// one Go scheduler, so every request of another test would wait for its time slices. To run one test:
//
//	go test ./node/integration -run TestWriteSurvivesItsLeader
package integration
