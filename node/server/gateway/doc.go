// Package gateway serves HTTP alongside gRPC on the client port, as etcd does. That includes the JSON gateway under
// /v3/, and the member's other HTTP endpoints.
//
// # Which server gets a connection
//
// Split examines the client's first bytes. Without TLS, gRPC clients begin with the HTTP/2 preface, "PRI", and all
// other clients use HTTP/1.1. With TLS, a client that offers the ALPN protocol "h2" but not "http/1.1" is a gRPC
// client, and a client that does not offer "h2" is not. If a client offers both, as browsers, curl and some gRPC
// clients do, its first request decides. If gRPC requests later arrive on an HTTP connection, for example from a proxy,
// the HTTP server forwards them to the gRPC server, subject to its own limits.
//
// The reverse is not possible: grpc-go answers any other request on its connections with status 415. A proxy must
// therefore keep separate connections for gRPC. Serving all clients that offer both protocols with the HTTP server, as
// etcd does, would avoid that. However, their gRPC throughput would fall to a third or less, or to half behind Traefik,
// and each connection could hold only 250 watch streams.
//
// # Identity of the caller
//
// The JSON gateway translates each request into a gRPC request to the server in the same process. That request passes
// through the same interceptors and limits as any other, and carries the address and TLS state of the caller's own
// connection. A service therefore sees the same caller for JSON and gRPC requests, and nothing in the request can
// change that.
//
// # Streams
//
// Each response in a stream is sent as one HTTP chunk, including its newline. The request body of a watch or keep-alive
// stream may stay open, and each request in it is answered as it arrives.
//
// # WebSocket
//
// /v3/watch also serves a watch stream over WebSocket, with one request or response per message. This requires
// admission.Handler, which charges the memory for the messages.
//
// # Web pages
//
// A web page can send requests to any address that the browser can reach. All requests that read or change keys are
// POST requests, to which browsers add the page's origin, and http.CrossOriginProtection rejects those that come from
// another site. A page can also make its own name resolve to a member's address (DNS rebinding). Without TLS, requests
// from browsers are therefore accepted only if their host is an IP address, localhost, or the host of one of the
// member's advertised client URLs.
package gateway
