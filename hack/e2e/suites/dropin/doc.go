// Package dropin tests Raftsman in the place of etcd's binary: with etcd's flags, on etcd's data directories, and with
// the procedures that etcd's users follow. The package has only tests. They need root on Linux:
//
//	make test-drop-in
//	make test-drop-in RUN=TestRandomConversions ROUNDS=200
//	make test-drop-in RUN=TestRandomConversions ROUNDS=1 SEED=N
//
// There are three kinds of tests:
//
//   - habits_test.go does to a cluster what playbooks, packages and runbooks do. Most cases run on both Raftsman and
//     the real etcd with the same assertions, which shows that they demand only what etcd provides.
//   - convert_test.go and refuse_test.go replace the binary of a real etcd cluster. Either the conversion keeps all
//     data, or it is refused, etcd's files are unchanged, and it succeeds after the documented remedy.
//   - random_test.go converts clusters under load, and kills members before and during the conversion. A seed
//     determines etcd's version, the settings, the past membership changes (past_test.go) and the faults of a round,
//     but not their exact timing.
//
// TestRandomConversions and the tests whose names begin with TestEarlier need earlier releases of etcd. Those of 3.4
// come from conda-forge and need micromamba, and the others are built from source.
//
// All processes run in a network namespace without a route to the outside. Each member has an address of its own in
// 10.0.0.0/8, because Raftsman skips some precautions if its peers are on 127.0.0.1.
package dropin
