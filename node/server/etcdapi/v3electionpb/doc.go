// Package v3electionpb has the messages, the gRPC service and the JSON gateway of etcd's Election service.
// etcd publishes them only in the module of its server, so hack/tools/protogen generates them from v3election.proto.
package v3electionpb
