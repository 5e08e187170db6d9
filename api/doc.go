// Package api defines the interfaces between the operator, the members and other programs. Its subpackages are the only
// packages in this module that other modules may import.
//
//	v1beta1   the custom resources
//	admin     a member's admin endpoint: its types, its handler and its client
//	pki       the identities in certificates, and the files of a member's TLS directory
//	times     the gRPC method that converts between revisions and the times at which they were written
//	usage     the gRPC method that reports which key prefixes fill a member's store
package api
