// Package grpcmeter bounds the memory that gRPC holds for streams before a handler sees it: their headers, messages
// that have arrived in part, and messages that the handler has not read yet.
//
// grpc-go renews a connection's flow-control window as soon as data arrives, whether or not a handler reads it. One
// connection can therefore make it hold a request of the maximum size on each of thousands of streams. No option limits
// this, and interceptors run too late. This package reads the headers of the HTTP/2 frames (RFC 9113, section 4.1) in
// both directions, and changes none of them.
//
// # Memory
//
// A stream is charged from its HEADERS frame until the server sends its status or either side resets it. If there is no
// room, it is rejected with "too many requests". A DATA frame is charged before gRPC reads it, until its unary
// request ends or the handler of its stream reads the message. If there is no room, the stream is canceled, and the
// connection continues once that stream has ended. The message is then incomplete, so it is not executed. The client
// receives the code Canceled: gRPC lets no other code interrupt a read.
//
// # Time
//
// A unary request that has not arrived completely, and every response, must make progress. Otherwise the connection is
// closed after 20 to 30 s: gRPC has no other way to discard a response.
package grpcmeter
