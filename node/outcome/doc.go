// Package outcome defines the errors of requests that a member has not executed, or whose outcome it does not know.
// Each error requires another reaction of the caller. The packages that handle requests return them, and package
// etcdapi translates them to gRPC codes and etcd's texts.
package outcome
