// Package release holds the version of raftsman, raftsman-operator and kubectl-raft.
package release

// Version is the release that this source is, or will become. The Makefile reads it from here, and a test compares it
// with the chart.
//
// It does not come from the build information: that is missing in a build without Git, and between releases it is a
// pseudo-version, which matches no image and no chart.
const Version = "0.2.0"
