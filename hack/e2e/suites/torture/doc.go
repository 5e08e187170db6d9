// Package torture tests real processes of the production binary under faults: it kills all of them repeatedly, damages
// their files, and makes their disks hang, fail and fill up. Meanwhile, clients put a recorded load on the three
// members. The history must be linearizable and contain every acknowledged write. The package has only tests. Run them
// with `make torture`, as root on Linux. They run in their own mount and process namespaces, so that no process or
// mount remains. The faults of disks run twice, the second time on ext4 with a journal (RUN=journal).
//
// The scenarios of RUN=volume use ext4 on a simulated block device, which loses unflushed sectors in a power cut, fails
// one write, or damages a 4 KiB block. `make mutants RUN='never synced'` checks that the power cuts find a missing
// fsync. RUN=standby kills the leader of a small standby, and cuts its power, while it replays one huge revision.
//
// `make partial-failures` runs TestPartialFailures. It measures what clients notice of a restart, or of one slow or
// broken link, disk or CPU, and prints a table. partial_trial_test.go runs one row. The table has two halves:
//
//   - Severe faults last, so clients must move to healthy members. partial_rows_test.go lists them, and
//     partial_table_test.go defines the figures and their bounds.
//   - Mild faults are short or slow all members alike, so clients must notice only a delay. partial_generate_test.go
//     draws them from seeds, and partial_mild_test.go has the checks. They are the faults that a test in virtual time
//     cannot cause: a paused process, a frozen file system, and a shortage of CPU time.
//
// The severe rows are also judged by etcd: no kind of client (partial_kinds_test.go) may lose more requests, streams,
// leases or locks than in three stored runs of etcd, or recover later after the fault. Two kinds have a single
// endpoint, and one of these never reopens a stream (partial_single_test.go). partial_counts_test.go defines the noise.
// partial_exceptions_test.go lists the accepted deficits, each with its cause and an upper bound. A row that loses more
// runs once more, and fails if the same loss is too high again. After every fault of either half, the test checks that
// the locks for which calls were waiting can still be acquired (partial_locks_test.go).
//
// Record etcd again after a change to a row, to the clients or to etcd's version. Use a quiet machine, because an
// overloaded etcd makes the comparison too easy. Each cluster needs about a fifth of a core.
//
// A seed repeats the settings, the fault and the work, but not the scheduling. If a mild row fails while the machine
// is busy, it runs once more, alone, and the table says so. The machine counts as busy if the test's own timers were
// late, or if puts were slow before the fault.
//
// The table, the logs and the raw counts of each row (counts.json) are written below hack/e2e/out.
//
// # Old clusters
//
// A member behaves differently once it has crossed a threshold of size, count or time, and a bug there may show only at
// the next start. So `make torture RUN=ageing` lets three members with default settings and 128 MiB of memory grow old.
// Their load has TLS, watches, leases and an archive, and only intervals of time are scaled. One "age" is about 23,000
// writes of 256 bytes, 10 KB and 500 KB. At a random point of each age, members are stopped, killed or replaced, or the
// offline commands run on a copy under the same limit. No process may be OOM-killed, nothing may be lost, and memory,
// disk space, open files and the cost of a start must level off.
//
// The scenario observes these thresholds, and continues until it has crossed each of them three times:
//
//	the log is compacted          at 20,000 entries, or at a fifth segment
//	a log segment begins          at 64 MiB
//	tables are merged             after two to six flushes; a second level exists from 71 MiB of tables
//	value files are rewritten     when a third of them is garbage; a file ends at 5 MiB or 4,096 values
//	the manifest is rotated       at a sixteenth of a memtable, which is 83 KiB
//	history is purged             after the retention period (scaled)
//	the store is checked          every six hours (scaled)
//	state hashes are compared     continuously; a member keeps the newest 65,536
//	an archive delta ends         at 4 MiB
//	a base backup is taken        after 256 MiB of events, or twice the size of the last one
//	the archive is pruned         with each scheduled backup
//	a member is replaced          which leaves a former member behind
//
// An ordinary load does not reach the following thresholds within minutes, so other tests cross them. The tests in
// package directories lower the limit or use virtual time where the real value would take too long.
//
//	the log grows for an absent member    up to the size of the store  RUN=bulk
//	the store has a third level           from 711 MiB of tables       RUN=bulk
//	free disk space is low                an eighth of the volume      RUN='disk full'
//	the store is rewritten                128 MiB and half is unused   node/integration
//	no more leases are granted            200,000                      RUN='many leases'
//	a lease's remaining time is saved     every five minutes           node/store/lease
//	former members are forgotten          1,024 peers, 2,048 starts    node/replication/transport, node/raft
//	tokens are evicted                    16,384                       node/server/login
//	the archive's marks are dropped       six hours, 4 MiB of users    node/backup/archive
//	many small deltas need a backup       20,000                       node/backup/archive
//	a listing skips old branches          256, and 512 in a manifest   node/backup
//	a manifest forgets old ancestors      2,048                        node/backup
//	a listing skips old deltas            2,000                        node/backup/archive
//	the leader prunes the archive         eight days                   node/backup/archive
//	the operator renews certificates      after 60 of 90 days          controllers/cluster/authority
//	the operator deletes RaftBackups      30 complete, 3 failed        controllers/backup
//	the status forgets earlier clusters   8                            controllers/cluster/act
//
// When you add a threshold, add it to one of these lists, with a test that crosses it and then restarts.
//
// # Options of make torture
//
//	ALL=yes     all scenarios, not only the short ones; the ageing scenario takes ten minutes instead of two
//	RUN=log     the scenarios whose names match this regular expression, as with ALL=yes
//	SHORT=yes   with RUN: only the short scenarios, and the short form of the ageing scenario
//	CYCLES=200  how often all members are killed or lose power, or a leader is stopped (default 10)
//	SOAK=10m    run greedy clients for this long
//	SEED=N      repeat the run with this seed
//
// # Options of make partial-failures
//
//	RUN=severe       only the severe half; RUN=mild for the other
//	RUN=fsync        the rows whose names match this regular expression
//	SEED=N           only the mild row with this seed
//	TRIALS=200       number of mild rows (default 40); with SEED, their seeds begin at N
//	SYSTEM=raftsman  only raftsman, or only etcd; by default etcd runs only the mild rows
//	RECORD=all       run the severe rows that RUN selects three times on etcd, and store the counts in testdata;
//	                 RECORD=missing makes only the runs that are not stored yet
//	PARALLEL=4       number of clusters that run at the same time (default 6), each with up to 600 MB of memory;
//	                 rows with a heavy load run alone
package torture
