# Dynamic configuration for Traefik's file provider, if Traefik terminates TLS in front of a member. Every client then has the
# permissions of Traefik's certificate, so prefer TLS passthrough.
#
# This file covers only the connections to the member. Configure TLS and client authentication on Traefik's entry point, or
# anyone who reaches it has those permissions.
#
# A member serves only gRPC on a connection that began with a gRPC request. Traefik keeps a separate connection pool for each
# serversTransport, so gRPC and the other requests get one each.
http:
  routers:
    raftsman-grpc:
      rule: HeaderRegexp(`Content-Type`, `^application/grpc`)
      priority: 2
      service: raftsman-grpc
    raftsman-http:
      rule: PathPrefix(`/`)
      priority: 1
      service: raftsman-http

  services:
    raftsman-grpc:
      loadBalancer:
        serversTransport: raftsman-grpc
        servers: &members
          - url: https://127.0.0.1:2379
    raftsman-http:
      loadBalancer:
        serversTransport: raftsman-http
        servers: *members

  serversTransports:
    raftsman-grpc: &tls
      rootCAs: [certs/client/ca.crt]
      certificates:
        - certFile: certs/client/tls.crt
          keyFile: certs/client/tls.key
    raftsman-http: *tls
