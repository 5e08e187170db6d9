// Package cluster is the controller for RaftClusters. Each reconcile observes one RaftCluster, plans one step, performs
// it, and reports the result in the status and in events. This package implements that sequence and the delays between
// attempts. It also decides which of several installations of the operator manages a cluster (installation.go).
//
// The subpackages do the rest:
//
//   - model defines the spec, the observation and the step, which the other packages pass to each other.
//   - observe reads the Kubernetes objects and the status of every member.
//   - plan computes the next step from an observation. It performs no I/O.
//   - clusterstatus computes the status from the observation and the step. It performs no I/O.
//   - act performs one step. It is the only package that can disrupt a member.
//   - ownership finds out which field manager has changed an object that the operator applies. It performs no I/O.
//   - authority computes the CAs, certificates and client TLS mode. It uses no Kubernetes client and no clock.
//   - secrets reads and writes the Secrets for authority. It runs before the step, and its failure never blocks the
//     step.
package cluster
