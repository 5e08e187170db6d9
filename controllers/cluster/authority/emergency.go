package authority

import (
	"slices"
	"time"
)

// A routine rotation fails no request, so it is slow and leaves the connections of the previous client CA open. An
// emergency rotation locks out a stolen key instead. It has the same steps, with these differences:
//
//	                                         routine                    emergency
//	clients get time to load the new CA      trustDelay                 only until it has reached their Pods
//	the previous client CA is trusted        until its certificates     until the Secrets have new certificates
//	                                         have expired
//	connections of earlier client CAs        stay open                  are closed
//
// Members close the peer and admin connections of a removed member CA in both cases.

// trustDelay returns how long clients are given to load a ca.crt that contains ca.
func (s *State) trustDelay(in Input, ca trustedCA) time.Duration {
	if s.Emergency {
		return min(in.trustDelay(ca), in.deliveryDelay())
	}
	return in.trustDelay(ca)
}

// retireClientCAs removes the client CAs that are no longer needed. Call it only while the state is delivered.
func (s *State) retireClientCAs(in Input, inUse []certificate) {
	before := slices.Clone(s.ClientCA)
	s.ClientCA.retire(in.Now, Lifetime(in.Cluster), inUse...)

	// A connection outlives its CA. Remember the CA, in case the key of such a connection turns out to be stolen.
	retired := slices.DeleteFunc(before, func(r trustedCA) bool { return s.ClientCA.index(r.Cert) >= 0 })
	s.RetiredCAs = appendFingerprints(s.RetiredCAs, retired)
}

// advanceEmergency withdraws the earlier client CAs, and ends the emergency once no CA is being replaced. Call it only
// while the state is delivered.
func (s *State) advanceEmergency() {
	if !s.Emergency {
		return
	}

	s.withdrawCAs(func(r trustedCA) bool { return !r.UnusedAt.IsZero() })
	if len(s.RetiredCAs) > 0 {
		s.Grants.WithdrawnCAs = newest(slices.Concat(s.Grants.WithdrawnCAs, s.RetiredCAs))
		s.RetiredCAs = nil
		s.Revoking = true
	}

	hasSuccessor := s.MemberIssuer.Next.Cert != nil || s.ClientIssuer.Next.Cert != nil || s.Shared.Next.Cert != nil
	all := slices.Concat(s.MemberCA, s.ClientCA, s.ServerCA)
	s.Emergency = hasSuccessor || slices.ContainsFunc(all, func(r trustedCA) bool { return r.Replaced })
}
