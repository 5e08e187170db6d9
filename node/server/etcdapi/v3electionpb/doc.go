// Package v3electionpb contains the messages, gRPC service and JSON gateway for etcd's Election service. etcd publishes
// them only in its server module, so hack/tools/protogen generates them here from v3election.proto.
package v3electionpb
