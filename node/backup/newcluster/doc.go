// Package newcluster writes the data directory of a stopped member so that it becomes the only voter of a cluster with
// a new ID. Import fills it from a backup, a snapshot file or a running etcd. FromSurvivor keeps the data of a member
// whose cluster has lost its quorum. Other members then join in the ordinary way.
//
// OpenStopped reads the state of a stopped member for a backup, and Salvage what is left of a damaged one.
package newcluster
