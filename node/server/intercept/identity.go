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

// IdentityOf returns whose share a new connection uses: the share of its certificate's user. While
// authentication is disabled there are no users, so the name in the certificate counts, or else the client's address.
func (a *Authorizer) IdentityOf(c net.Conn) fair.User {
	var name string
	if secure, ok := c.(*tls.Conn); ok {
		if chains := secure.ConnectionState().VerifiedChains; len(chains) > 0 {
			name = pki.UserOf(chains[0][0])
		}
	}
	if state := a.Users.AuthState(); state.Enabled() {
		return userIdentity(state, a.holderOf(name))
	}

	if name == "" {
		name, _, _ = net.SplitHostPort(c.RemoteAddr().String()) // a TCP address has a port
	}
	return fair.User{Name: name, Class: fair.Normal}
}

// MemberIdentity returns the identity of the connections over which members forward requests.
func MemberIdentity(net.Conn) fair.User { return fair.User{Name: "other members", Class: fair.System} }

// userIdentity returns the identity of a caller while authentication is enabled.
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

// chargeToCaller moves the connection of a request to the share of its caller, if that is a user.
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

// LoginSource names what a client cannot change at will: its certificate, and its IPv4 address or IPv6 network. The
// logins from one source have one share of the processors, so a client that guesses passwords delays itself, and the
// user whose name it guesses can log in from elsewhere. Logins as root have a second share, because an administrator
// may be behind the same proxy. A share for every name would give a client as many shares as it invents names.
func LoginSource(ctx context.Context, user string) string {
	address, _ := netip.ParseAddrPort(remoteOf(ctx)) // all invalid addresses are one source
	ip := address.Addr().Unmap()
	network, _ := ip.Prefix(min(ip.BitLen(), 64))

	source := fmt.Sprintf("logins from %v %q", network, certificateUser(ctx))
	if user == auth.Root {
		source += " as root"
	}
	return source
}
