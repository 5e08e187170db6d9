// Package server is the layer that accepts connections, and serves clients, the operator and probes:
//
//	listen      the four ports, and how many connections each may have
//	certs       TLS on all ports, and the reloading of certificates
//	admission   overload control: the shares of memory, processors and writes
//	clientport  the servers of the client port, which connect etcdapi to the member's components
//	gate        whether the member takes clients, or sends them to other members
//	intercept   what precedes every gRPC handler: metrics, the guard, authorization and the audit log
//	etcdapi     etcd's gRPC services
//	etcderr     the table from our errors to etcd's codes and messages
//	gateway     the same services in JSON over HTTP
//	login       passwords and tokens
//	adminport   the operator's endpoint, and its read-only part on the metrics port
//	health      readiness and probes
package server
