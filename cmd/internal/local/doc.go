// Package local runs a cluster of members as child processes on loopback. The cluster is bootstrapped and grown like
// any other. It is for a first try without Kubernetes, for tests and for measurements.
package local
