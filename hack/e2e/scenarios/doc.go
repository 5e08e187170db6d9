// Package scenarios contains the end-to-end tests: they run Raftsman on a real Kubernetes cluster with several nodes,
// under a recorded client load, while containers, Pods, volumes, links and the operator fail. The package has only
// tests. Run them with `make test-e2e`, as root on Linux.
//
// hack/README.md lists the other suites, the fuzzers and the benchmarks, which run without the operator.
//
// # Options of make test-e2e
//
// Without options only the short scenarios run. e2e_test.go lists all of them.
//
//	RUN='roll|scale:'  the scenarios whose names match this regular expression
//	ALL=yes            all scenarios, on Kubernetes 1.37; about 3 hours
//	KUBERNETES=1.37    version of Kubernetes
//	SHARD=1/3          the first third of the scenarios
//	RESUME=yes         only the scenarios that have not passed with this build
//	STORE=raftsman     run the API server on Raftsman
//	KILL=30s           with STORE=raftsman: kill the leader of that store at this interval
//	ROTATE=30m         with RUN=rotation: rotate certificates for this long
//	RECOVERIES=50      with RUN=recovery: number of recoveries (default 3), 40 s each
//	P99=1.2            with RUN=backup.latency: the factor by which a backup may raise the p99 latency
//
// The scenarios that follow a guide install the production manifest with Helm, into a namespace with a quota and with
// network policies that deny all traffic: see deployment_test.go. Their first run builds the controller of network
// policies, and the scenario "certificates" builds cert-manager. None of them is among the short scenarios.
//
// # Scenarios for a change
//
//	backups                                  RUN='backup:|restore.in|applied.twice|hibernated.source|data.safety'
//	Azure Blob Storage                       RUN=Azure; needs npm
//	standbys                                 RUN=standby
//	recovery from a lost quorum              RUN=recovery RECOVERIES=10
//	ports, certificates, permissions         RUN='scan|access|rotation'; add a new HTTP path to ../lib/scan/http.go
//	users of spec.access, the shared CA      RUN='chart.with|copied'
//	production.yaml, labels, cluster chart   RUN=production
//	conditions, network policies, Helm       RUN='backup:|monitoring|production|certificates'
//	metrics, alerts, dashboards              RUN=monitoring
//	the kubectl plugin                       RUN='plugin|undo'
//	what members and Jobs get, the CRDs      RUN=upgrade.from
package scenarios
