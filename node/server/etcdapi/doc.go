// Package etcdapi serves the etcd v3 gRPC services (message types of go.etcd.io/etcd/api/v3) on top of the interfaces
// in Services. It validates and translates requests, and checks the caller's permissions for their keys. Locks and
// elections are in package concurrency.
//
// Handlers run behind the interceptors of package intercept. They return the errors of the packages outcome, kv, auth,
// login, watch and admission, or one of etcd's. intercept.Guard converts them, so clients receive only gRPC statuses.
package etcdapi
