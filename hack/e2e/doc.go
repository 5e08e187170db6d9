// Package e2e contains the end-to-end tests: they run Raftsman on a real Kubernetes cluster with several nodes, under a
// recorded client load, while containers, Pods, volumes, links and the operator fail. The package has only tests. Run
// them with `make e2e`, as root on Linux.
package e2e
