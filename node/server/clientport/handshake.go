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

// Handshake returns the handshake of the client port, which also prepares a connection for its account. plain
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

// acceptedTLS are the credentials of connections whose handshake is complete. The embedded ones are for plain text.
type acceptedTLS struct {
	credentials.TransportCredentials
}

// ServerHandshake returns the state of the TLS handshake, if there was one.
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
