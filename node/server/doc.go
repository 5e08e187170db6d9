// Package server is the layer that accepts connections and serves clients, the operator and probes. The code is in
// these subpackages:
//
//	listen      the four ports, and their connection limits
//	certs       TLS on all ports, and certificate reloading
//	admission   overload control: fair sharing of memory, processors and write capacity
//	clientport  the servers on the client port, which connect etcdapi to the member's components
//	gate        decides whether the member accepts clients or makes them fail over to other members
//	intercept   gRPC interceptors: metrics, request guards, authorization and the audit log
//	etcdapi     etcd's gRPC services
//	etcderr     translation of Raftsman's errors to etcd's codes and messages
//	gateway     the same services as JSON over HTTP
//	login       passwords and tokens
//	adminport   the operator's API, and its read-only subset on the metrics port
//	health      readiness and probes
package server
