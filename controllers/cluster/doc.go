// Package cluster reconciles RaftClusters. A reconcile observes one RaftCluster, plans one step, performs it and
// reports the result in status and events. This package owns that order, and the delays between attempts.
// installation.go decides which of several installations of the operator manages a cluster.
//
//   - observe reads the Kubernetes objects and the status of every member.
//   - plan computes the next step and the status from an observation. It is pure.
//   - act performs one step. Only this package can disrupt a member.
//   - ownership finds out which field manager has changed an object that the operator applies. It is pure.
//   - authority decides about CAs, certificates and the client mode. It uses no client and no clock.
//   - secrets reads and writes the Secrets for authority. It runs before the step, and never holds it up.
package cluster
