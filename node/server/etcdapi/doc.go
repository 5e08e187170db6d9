// Package etcdapi implements the etcd v3 gRPC services, with the message types from go.etcd.io/etcd/api/v3, on top of
// the interfaces in Services. It validates and translates requests, and checks that the caller may access the requested
// keys. Its subpackages are:
//
//	concurrency  the Lock and Election services
//	forwarding   passes requests that only the leader can serve from a follower to the leader
//	wire         converts and encodes responses
//
// The handlers run behind the interceptors of package intercept. They return either etcd's errors, or errors from the
// packages outcome, kv, auth, login, watch and admission. intercept.Guard converts the latter, so that clients receive
// only gRPC statuses.
package etcdapi
