// Package api holds the contracts between the operator, the members and other programs.
// These are the only packages of this module that other modules may import.
//
//	v1beta1   the custom resources
//	admin     a member's admin endpoint: its types, its handler and its client
//	pki       the identities in certificates, and the files of a member's TLS directory
//	usage     the method with which a member reports what fills its store
package api
