// Package outcome defines the errors for requests that a member did not execute, or whose outcome it does not know.
// Each error calls for a different reaction from the caller. The packages that handle requests return these errors, and
// package etcderr translates them to gRPC codes and etcd's error messages.
package outcome
