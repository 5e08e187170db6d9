// Package v3lockpb has the messages, the gRPC service and the JSON gateway of etcd's Lock service.
// etcd publishes them only in the module of its server, so hack/tools/protogen generates them from v3lock.proto.
package v3lockpb
