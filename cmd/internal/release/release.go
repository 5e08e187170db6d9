// Package release holds the version of raftsman, raftsman-operator and kubectl-raft.
package release

// Version is the version of this source tree, or of the next release. The Makefile reads it from here, and a test
// checks that the Helm chart has the same version.
//
// It is a constant because Go's build information is not usable: the version is missing in a build without Git, and
// between releases it is a pseudo-version that matches no image or chart.
const Version = "0.4.0"
