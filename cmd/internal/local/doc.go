// Package local runs a cluster of members as child processes on loopback. The cluster is bootstrapped and grown like
// any other. It is for a first try without Kubernetes, for tests and for measurements.
//
// It serves the live page, whose buttons kill, freeze, start, add and remove these processes.
package local
