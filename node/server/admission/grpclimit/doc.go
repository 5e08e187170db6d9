// Package grpclimit charges the decoding of gRPC requests, and their responses, to the quota of package admission. It
// consists of the interceptors and the codec of a gRPC server, and of the functions with which handlers reserve memory
// for large responses. Package admission describes the rules.
//
// A request in gzip stays compressed until its caller is admitted, and memory for its content is reserved.
//
// Sending a message of more than 256 KiB removes the messages that are nested in it.
package grpclimit
