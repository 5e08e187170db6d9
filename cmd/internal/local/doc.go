// Package local runs a cluster of members as child processes on loopback. The cluster is bootstrapped and grown like
// any other. It is for a first try without Kubernetes, for tests and for measurements.
//
// It serves the live page, whose buttons kill, freeze, start, add and remove these processes.
//
// # Debug a member
//
//	make build
//	bin/raftsman local --members 3 --data-dir /tmp/try -- --log-level=debug --enable-pprof
//
// The logs of the members are /tmp/try/m0.log to m2.log, with one JSON object on each line. The first member has its
// client port on 2379, peers on 2380, metrics on 2381 and admin on 2382. The ports of the next member are 10 higher.
//
//	o=/tmp/try/tls/operator                   # the admin port needs this certificate
//	curl -s --cacert $o/ca.crt --cert $o/tls.crt --key $o/tls.key \
//	  https://localhost:2382/v1/status        # role, term, log, store, membership, peers
//	curl -s 'localhost:2381/readyz?verbose'   # which check fails
//	go tool pprof 'http://localhost:2381/debug/pprof/profile?seconds=10'
//	bin/raftsman inspect log /tmp/try/m0      # of a stopped member: every record
//
// With `raftsman local --plain` the peer and admin ports use plain text, for example for a packet capture.
package local
