// Package newcluster prepares a stopped member's data directory so that the member starts as the only voter of a
// cluster with a new ID. Import fills the directory from a backup, a snapshot file or a running etcd. FromSurvivor
// keeps the data of a member whose cluster has lost its quorum. Other members then join in the usual way.
//
// The package also reads data directories for offline backups: OpenStopped reads an intact directory, and Salvage reads
// as much as possible from a damaged directory.
package newcluster
