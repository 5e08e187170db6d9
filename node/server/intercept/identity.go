package intercept

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"

	"raftsman.dev/api/pki"
	"raftsman.dev/node/server/admission/fair"
	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/store/auth"
)

// This file maps clients to the users of admission control (fair.User), which determine whose share of the memory, the
// processors and the write queue a connection or a login uses.

// IdentityOf returns the admission user for a new connection, which is the user in its certificate. While
// authentication is disabled there are no users, so it uses the name in the certificate, or else the client's IP
// address.
func (a *Authorizer) IdentityOf(c net.Conn) fair.User {
	var name string
	if secure, ok := c.(*tls.Conn); ok {
		if chains := secure.ConnectionState().VerifiedChains; len(chains) > 0 {
			name = pki.UserOf(chains[0][0])
		}
	}
	if state := a.Users.AuthState(); state.Enabled() {
		return userIdentity(state, a.certificateCaller(name))
	}

	if name == "" {
		name, _, _ = net.SplitHostPort(c.RemoteAddr().String()) // a TCP address always has a port
	}
	return fair.User{Name: name, Class: fair.Normal}
}

// MemberIdentity returns the admission user for the connections over which members forward requests.
func MemberIdentity(net.Conn) fair.User { return fair.User{Name: "other members", Class: fair.System} }

// userIdentity returns the admission user for a caller while authentication is enabled.
func userIdentity(state *auth.State, caller auth.Caller) fair.User {
	rights, err := state.RightsOf(caller)
	switch {
	case err != nil:
		return fair.User{Name: "unauthenticated clients", Class: fair.Background}
	case rights.Unrestricted():
		return fair.User{Name: caller.Name, Class: fair.System}
	}
	return fair.User{Name: caller.Name, Class: fair.Normal}
}

// chargeToCaller transfers the request's connection to the caller's share, if the caller is an authenticated user.
func (a *Authorizer) chargeToCaller(ctx context.Context, caller auth.Caller) {
	state := a.Users.AuthState()
	if !state.Enabled() || FromMember(ctx) {
		return
	}

	account := grpclimit.Account(ctx)
	if user := userIdentity(state, caller); account != nil && user.Class != fair.Background {
		account.Identify(user)
	}
}

// LoginSource returns the name of the processor share that a login attempt uses. It is derived from what a client
// cannot change at will: its certificate, and its IPv4 address or IPv6 /64 network. A client that guesses passwords
// therefore delays only itself, and the targeted user can still log in from elsewhere.
//
// Logins as root get a second share per source, because an administrator may be behind the same proxy as an attacker.
// There is no share per user name, because a client could then get more shares by inventing names.
func LoginSource(ctx context.Context, user string) string {
	address, _ := netip.ParseAddrPort(remoteOf(ctx)) // all invalid addresses count as one source
	ip := address.Addr().Unmap()
	network, _ := ip.Prefix(min(ip.BitLen(), 64))

	source := fmt.Sprintf("logins from %v %q", network, certificateUser(ctx))
	if user == auth.Root {
		source += " as root"
	}
	return source
}
