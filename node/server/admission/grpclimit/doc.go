// Package grpclimit applies admission control to a gRPC server: it charges the memory of every request and response to
// the connection's admission.Account. Package admission describes the rules. Interceptors and handlers see only
// ordinary decoded requests.
//
// This is the only package that depends on grpc-go behavior beyond the stable API. Each such dependency is listed here
// with the tests that fail if the library changes:
//
//   - conn parses the HTTP/2 frame headers in both directions (RFC 9113, section 4.1). grpc-go replenishes a
//     connection's flow-control window whether or not a handler reads, so one connection can make the server buffer a
//     maximum-size request on each of thousands of streams. grpc-go also does not report when a response has been
//     written. A tap handle associates each stream with its frames. TestShareOfConnection, TestChargeEndsWithResponse.
//   - gRPC cancels the context of a call that the tap handle rejects. TestRejectedCallsAreFreed.
//   - ServeHTTP also runs the tap handle, and keeps a buffer for each read from a body. TestCallsOverHTTPAreCharged.
//   - conn resets a stream by injecting a frame, because a handler can only end a stream after the client has read all
//     of its messages. TestStalledStreams.
//   - The codec leaves large requests encoded until they have memory and a processor, because two bytes can encode a
//     message that takes 150 bytes when decoded. A unary handler must start before its request has arrived, so that it
//     can reject the request. TestDecodedSizeIsCharged, TestConcurrentLargeRequests.
//   - A unary method can be served as a client stream, whose handler does not wait for the client's half-close.
//     TestUnaryCallNeedsNoHalfClose.
//   - gRPC sends the result of a unary call even if the context from the tap handle is canceled.
//     TestCanceledCallSendsItsResult.
//   - The server replaces gRPC's buffer pool, which would keep the frames of finished requests, uncharged, for two
//     garbage collections. TestFramesAreNotPooled.
//   - The deprecated decompressor API lets gzip requests stay compressed until they have memory and a processor. The
//     newer API is global, and would also compress responses without charging them. TestCompressedFlood in
//     node/integration.
package grpclimit
