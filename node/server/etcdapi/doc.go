// Package etcdapi serves the etcd v3 gRPC services (message types of go.etcd.io/etcd/api/v3) on top of the interfaces
// in Services. It validates and translates requests, and has the only table that maps errors to etcd's gRPC codes and
// messages.
//
// Handlers return the errors of the packages outcome, kv, auth, login, watch and admission, or one of etcd's. Guard
// converts them with that table (errors.go), so clients receive only gRPC statuses.
package etcdapi
