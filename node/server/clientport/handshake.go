package clientport

import (
	"crypto/tls"
	"net"
	"slices"

	"google.golang.org/grpc/credentials"

	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/certs"
	"raftsman.dev/node/server/listen"
)

// Handshake returns the function that performs the TLS handshake on the client port, under admission control. plain
// lists the addresses that serve plain text even if the port has a certificate.
func Handshake(k *certs.Keeper, controller *admission.Controller, plain ...string) listen.Handshake {
	return func(raw net.Conn) (net.Conn, bool, error) {
		handshake := k.Handshake(certs.Client)
		if slices.Contains(plain, listen.AddressOf(raw)) {
			handshake = k.PlainClientHandshake()
		}

		c, done := controller.BeginHandshake(raw)
		defer done()
		return handshake(c)
	}
}

// acceptedTLS implements gRPC credentials for connections whose TLS handshake the listener has already completed. The
// embedded credentials are used for plain-text connections.
type acceptedTLS struct {
	credentials.TransportCredentials
}

// ServerHandshake performs no handshake. It only reports the connection's TLS state, if there is one, to gRPC.
func (a acceptedTLS) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	accepted := c
	if held, ok := c.(heldConn); ok {
		accepted = held.Conn
	}

	secure, ok := accepted.(interface{ ConnectionState() tls.ConnectionState })
	if !ok {
		return a.TransportCredentials.ServerHandshake(c)
	}
	return c, credentials.TLSInfo{
		State:          secure.ConnectionState(),
		CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity},
	}, nil
}
