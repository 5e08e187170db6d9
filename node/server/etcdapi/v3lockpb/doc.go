// Package v3lockpb contains the messages, gRPC service and JSON gateway for etcd's Lock service. etcd publishes them
// only in its server module, so hack/tools/protogen generates them here from v3lock.proto.
package v3lockpb
