// Package kubestorage runs Kubernetes' own storage tests, unchanged, against three members: `make test-storage`.
//
// The tests are in the packages etcd3 and cacher of k8s.io/apiserver/pkg/storage. Each starts an empty etcd in its own
// process, with the package go.etcd.io/etcd/server/v3/embed. This module has the path of etcd's server module, so Go
// compiles them with our package embed instead, which starts members of Raftsman. Calling the shared tests in
// storage/testing directly would need a copy of their setup, which uses private fields of the store and the cacher.
//
// If a test fails, run it against three members of etcd. If it passes there, the fault is probably Raftsman's:
//
//	make test-storage RUN=cacher/TestLists SYSTEM=etcd
//
// The tests are found in their source, so a newer k8s.io/apiserver in go.mod brings its new tests with it.
// docs/concepts/testing.md lists what does not run.
package kubestorage
