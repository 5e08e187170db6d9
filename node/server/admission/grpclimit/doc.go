// Package grpclimit charges gRPC requests that have arrived, and their responses, to the quota of package admission. It
// consists of the interceptors and the codec of a gRPC server, and of the functions with which handlers reserve memory
// for large responses. Package admission describes the rules.
package grpclimit
