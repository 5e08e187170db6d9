// Package local implements `raftsman local`, which runs a cluster as child processes on the loopback interface. It is
// meant for trying Raftsman without Kubernetes, and for tests and benchmarks. The cluster is bootstrapped and scaled in
// the same way as any other.
//
// It also serves the live page, a web UI with buttons to kill, freeze, start, add and remove members.
//
// # Debug a member
//
//	make build
//	bin/raftsman local --members 3 --data-dir /tmp/try -- --log-level=debug --enable-pprof
//
// The members log to /tmp/try/m0.log through m2.log, one JSON object per line. The first member uses port 2379 for
// clients, 2380 for peers, 2381 for metrics and 2382 for the admin API. Each further member's ports are 10 higher.
//
//	o=/tmp/try/tls/operator                   # the admin port needs this certificate
//	curl -s --cacert $o/ca.crt --cert $o/tls.crt --key $o/tls.key \
//	  https://localhost:2382/v1/status        # role, term, log, store, membership, peers
//	curl -s 'localhost:2381/readyz?verbose'   # which check fails
//	go tool pprof 'http://localhost:2381/debug/pprof/profile?seconds=10'
//	bin/raftsman inspect log /tmp/try/m0      # print every WAL record of a stopped member
//
// With `raftsman local --plain` the peer and admin ports use plain text, for example for a packet capture.
package local
