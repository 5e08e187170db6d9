// Package grpclimit charges the requests and responses of a gRPC server to their connections. Package admission
// describes the rules. Interceptors and handlers see only decoded requests.
//
// This is the only package that relies on more of grpc-go than its stable API. Each such part has a test that fails
// when the library changes:
//
//   - conn reads the headers of the HTTP/2 frames in both directions (RFC 9113, section 4.1). grpc-go renews a
//     connection's flow-control window whether or not a handler reads, so one connection can make it hold a request of
//     the maximum size on each of thousands of streams. And it does not report when it has written a response. A tap
//     handle links each stream to its frames. TestShareOfConnection, TestChargeEndsWithResponse.
//   - gRPC cancels the context of a call that the tap handle rejects. TestRejectedCallsAreFreed.
//   - ServeHTTP runs the tap handle too, and keeps a buffer for each read of a body. TestCallsOverHTTPAreCharged.
//   - conn inserts a frame to reset a stream. A handler can only end one after all of its messages were read.
//     TestStalledStreams.
//   - The codec leaves large requests encoded until they have memory and a processor, because two bytes can encode a
//     message that takes 150. A unary handler must start before its request has arrived, so that it can refuse it.
//     TestDecodedSizeIsCharged, TestConcurrentLargeRequests.
//   - The server has no pool of buffers. In a pool, the frames of requests that have ended would outlast two garbage
//     collections without a charge. TestFramesAreNotPooled.
//   - The deprecated decompressor leaves requests in gzip compressed for as long. Its successor is global, and would
//     compress responses without a charge. TestCompressedFlood in node/integration.
//
// Sending a message of more than 256 KiB removes the messages that are nested in it. The values of such a range may
// be sent without a copy, so they must not change afterwards.
package grpclimit
