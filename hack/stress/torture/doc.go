// Package torture tests real processes of the production binary under faults: it kills all of them repeatedly, damages
// their files, and makes their disks hang, fail and fill up. Meanwhile, clients put a recorded load on the three
// members. The history must be linearizable and contain every acknowledged write. The package has only tests. Run them
// with `make torture`, as root on Linux. They run in their own mount and process namespaces, so that no process or
// mount remains.
//
// `make partial-failures` runs TestPartialFailures. It measures what clients notice of one slow or broken link, disk or
// CPU, on Raftsman and on etcd, and prints a table. partial_rows_test.go lists the faults, partial_trial_test.go runs
// one of them, and partial_table_test.go defines the figures and their bounds.
package torture
