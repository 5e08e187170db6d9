// Package etcdapi serves the etcd v3 gRPC services (message types of go.etcd.io/etcd/api/v3) on top of the small
// Backend interface. It validates and translates requests, and has the only table that maps errors to etcd's gRPC codes
// and messages.
package etcdapi
