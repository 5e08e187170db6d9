package etcdapi

import (
	"context"
	"crypto/tls"
	"net"

	"raftsman.dev/api/pki"
	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/turn"
)

// IdentityOf returns whose share of the quota a new connection uses: that of its certificate's user. While
// authentication is disabled there are no users, so the name in the certificate counts, or else the client's address.
func IdentityOf(state *auth.State, c net.Conn) admission.Identity {
	var name string
	if secure, ok := c.(*tls.Conn); ok {
		if chains := secure.ConnectionState().VerifiedChains; len(chains) > 0 {
			name = pki.UserOf(chains[0][0])
		}
	}
	if state.Enabled() {
		return userIdentity(state, auth.Caller{Name: name})
	}

	if name == "" {
		name, _, _ = net.SplitHostPort(c.RemoteAddr().String()) // a TCP address has a port
	}
	return admission.Identity{Name: name, Rank: admission.RankUser}
}

// MemberIdentity returns the identity of the connections over which members forward requests. No user has its name.
func MemberIdentity(net.Conn) admission.Identity { return admission.Identity{Rank: admission.RankUser} }

// userIdentity returns the identity of a caller while authentication is enabled.
func userIdentity(state *auth.State, caller auth.Caller) admission.Identity {
	rights, err := state.RightsOf(caller)
	switch {
	case err != nil:
		return admission.Identity{Rank: admission.RankAnonymous}
	case rights.Unrestricted():
		return admission.Identity{Name: caller.Name, Rank: admission.RankRoot}
	}
	return admission.Identity{Name: caller.Name, Rank: admission.RankUser}
}

// chargeToCaller moves the connection of a request to the share of its caller, if that is a user. It returns a context
// in which the request takes its turns in that share.
func (s *Services) chargeToCaller(ctx context.Context, caller auth.Caller) context.Context {
	account := grpclimit.Account(ctx)
	if account == nil {
		return ctx
	}

	if state := s.AuthState(); state.Enabled() && !FromMember(ctx) {
		if id := userIdentity(state, caller); id.Rank != admission.RankAnonymous {
			account.Identify(id)
		}
	}
	return turn.NewContext(ctx, account.Turns())
}
