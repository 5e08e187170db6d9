// Command etcdtests runs etcd's own tests, unmodified, against Raftsman under the name etcd: `make test-etcd`.
//
// The tests are the packages common and e2e of the module go.etcd.io/etcd/tests/v3. They start members as processes on
// fixed ports, so each test runs in its own namespaces (sandbox.sh), which needs root. Their server is shim.sh. It
// passes the command line on to Raftsman, and records the few cases in which it has to replace something.
//
// The table in failures.go lists the tests that are expected to fail. The suite fails if any other test fails, if a
// listed test passes or no longer exists, or if its log does not show the listed cause. No test is retried.
//
// If a test fails, read its log in dist/etcdtests, and run the test against etcd:
//
//	make test-etcd RUN=e2e/TestMemberReplace SYSTEM=etcd
//
// If it passes there, assume a bug in Raftsman until the log shows otherwise. Many tests have deadlines of a few
// seconds, so use an otherwise idle machine. RESUME=yes keeps the expected results of earlier runs, and runs the rest.
//
// To move to a newer etcd, update go.mod together with hack/devcluster/programs/go.mod, which provides etcdctl and
// etcdutl. Then update the counts in docs/concepts/testing.md.
package main
