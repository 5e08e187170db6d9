// Package gateway serves HTTP next to gRPC on the client port, as etcd does: the JSON gateway under /v3/, and the
// member's other HTTP endpoints.
//
// # Which server gets a connection
//
// Split examines the client's first bytes. Without TLS, gRPC clients begin with the HTTP/2 preface, "PRI"; all
// other clients use HTTP/1.1. With TLS, clients that offer the protocol "h2" but not "http/1.1" (ALPN) are gRPC
// clients, and those without "h2" are not. If a client offers both, as browsers, curl and some gRPC clients do, its
// first request decides. The HTTP server forwards later gRPC requests, as from a proxy, to the gRPC server, within its
// own limits.
//
// # Identity of the caller
//
// The JSON gateway turns a request into a gRPC request to the server in the same process. This request passes through
// the same interceptors and limits as any other, and carries the address and the TLS state of the caller's own
// connection. A service therefore sees the same caller for both kinds of requests, and nothing in the request can
// change that.
//
// # Streams
//
// Each response of a stream is one HTTP chunk, including its newline. The body of a watch or of lease renewals may
// stay open, and each request in it is answered when it arrives.
//
// # WebSocket
//
// /v3/watch also serves a watch stream over WebSocket, with one request or response in each message. It needs
// admission.Handler, which charges the messages.
//
// # Web pages
//
// A web page can send requests to any address that the browser reaches. Requests that change or read keys are POST
// requests, which browsers mark with their origin: http.CrossOriginProtection rejects them if they come from another
// site. A page can also make its own name resolve to a member's address (DNS rebinding). Without TLS, requests from
// browsers are therefore accepted only for an IP address, localhost, or a host of the member's advertised client URLs.
package gateway
