package authority

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
)

// This file advances the State, which holds a cluster's CAs and certificates. A bundle is a list of trusted CAs. An
// issuer holds the CA that signs, and its successor during a rotation. There are three bundles, but only two issuers:
//
//	bundle     who uses it                    certificates      signed by
//	MemberCA   members, to verify members     Member            MemberIssuer
//	ClientCA   members, to verify clients     Clients           ClientIssuer
//	ServerCA   clients, to verify members     Server, Fallback  ClientIssuer
//
// The user can provide other CAs and certificates in Secrets; the variable provided holds those.
//
// The operator copies the State into Secrets. Input.Directory is the current content of the members' Secret, and
// Input.Published holds the client Secrets. A state is "delivered" once all members have loaded it and all client
// Secrets contain it. Replacing the CA old with the CA new takes several calls of Next:
//
//	step                                      bundle     certificates signed by
//	rotate creates new, and trust adds it     old, new   old
//	once delivered, new is "established"      old, new   old
//	issue replaces the certificates           old, new   new
//	once delivered again, old is "retired"    new        new
//
// Two more terms appear below. The "shared" CA is an additional client CA whose key is given to another program. A
// "grant" is a number in a client certificate, and the certificate is revoked by ending that grant.

// Next computes the next state from the stored state, which is nil if none is stored. It does not modify its arguments.
// It returns nil while a cluster without certificates is waiting for a user-provided Secret or an import, and an error
// if a key, a certificate or a password hash cannot be created.
func Next(stored *State, in Input) (*State, error) {
	in.Now = in.Now.UTC()
	provided := in.userSecrets()
	if stored == nil {
		return initialState(in, provided)
	}

	s := stored.clone()
	provided.checkSource(in, s.ClientCA)

	// The members' reports refer to the stored state, so evaluate them before changing anything. A new CA must be
	// trusted everywhere before it signs: if member A got its new certificate while member B trusts only the old CA, B
	// would reject A.
	if s.delivered(in) {
		s.confirm(in)
	}
	// Revoking is set while some member may still accept a certificate whose grant has ended.
	if s.revocationWaitsFor(in) == "" {
		s.Revoking = false
	}
	// The mode specifies whether clients must use TLS. It moves toward the spec one step at a time.
	if !in.Cluster.Spec.Paused {
		s.advanceMode(in)
		s.settleAnonymous(in)
	}
	s.applyImport(in)
	if err := s.rotate(in); err != nil {
		return nil, err
	}
	s.trust(in, provided)
	return s, errors.Join(s.issue(in, provided), s.hashPasswords(in))
}

// initialState returns a state with new CAs, for a new cluster or after the stored state was lost. After a loss, the
// cluster's Secrets still hold the old CAs' certificates. initialState keeps trusting those CAs,
// so that they are replaced as in a normal rotation.
//
// If the Secrets were copied from another cluster, it keeps only the client mode. Their certificates identify the other
// cluster, whose CAs must not give access to this cluster.
func initialState(in Input, provided userSecrets) (*State, error) {
	mode := firstMode(in)
	if in.hasCopiedSecrets() {
		in.Directory, in.Published = nil, nil
	}

	s := adoptSecrets(in, mode)
	provided.checkSource(in, s.ClientCA)

	isNew := in.Directory == nil && len(in.Published) == 0
	if isNew && errors.Join(append(provided.errs(), s.CheckImport(in))...) != nil {
		return nil, nil
	}

	s.settleAnonymous(in)

	var memberErr, clientErr error
	s.MemberIssuer.CA, memberErr = newCA(in, "member")
	s.ClientIssuer.CA, clientErr = newCA(in, "client")
	if err := errors.Join(memberErr, clientErr, s.rotateShared(in, false)); err != nil {
		return nil, err
	}

	s.trust(in, provided)
	if in.Directory == nil { // no old certificates can stay in use, so there is nothing to wait for
		for _, b := range []bundle{s.MemberCA, s.ClientCA, s.ServerCA} {
			b.establish(in.Now, noDelay)
		}
	}

	// Import last, because the source's clients may not trust all imported CAs yet.
	if in.Import.SecretName != "" {
		s.applyImport(in)
		s.trust(in, provided)
	}
	return s, errors.Join(s.issue(in, provided), s.hashPasswords(in))
}

// adoptSecrets returns a state with the certificates and the trusted CAs from the cluster's Secrets. It has no issuers.
func adoptSecrets(in Input, mode pki.Mode) *State {
	s := &State{
		Member:          certificate{Cert: in.Directory[pki.FileMemberCert], Key: in.Directory[pki.FileMemberKey]},
		Server:          certificate{Cert: in.Directory[pki.FileServerCert], Key: in.Directory[pki.FileServerKey]},
		Fallback:        certificate{Cert: in.Directory[pki.FileFallbackCert], Key: in.Directory[pki.FileFallbackKey]},
		Clients:         map[string]certificate{},
		RevocationList:  in.Directory[pki.FileClientCRL],
		Mode:            mode,
		RotationRequest: in.Cluster.Annotations[api.AnnotationRotateCAs],
	}
	if grants, err := pki.ParseGrants(in.Directory[pki.FileClientGrants]); err == nil {
		s.Grants = grants
		s.ImportedGrants = seriesOf(grants.Source) // the file does not record where a series came from
	}
	for name, data := range in.Published {
		s.Clients[name] = certificate{Cert: data[keyCert], Key: data[keyKey]}
	}

	// The Secrets do not record which CAs came from the user. trust marks those again later.
	const fromUser = false
	s.MemberCA.add(parse(in.Directory[pki.FileMemberCA]), fromUser)
	s.ClientCA.add(parse(in.Directory[pki.FileClientCA]), fromUser)
	s.recoverServerCA(in)
	return s
}

// hasCopiedSecrets reports whether the member certificate was issued for another cluster. This happens, for example,
// when a namespace is restored under another name.
func (in Input) hasCopiedSecrets() bool {
	chain := parse(in.Directory[pki.FileMemberCert])
	if len(chain) == 0 {
		return false
	}
	id, named := pki.IdentityOf(chain[0])
	return named && id.Cluster != Name(in.Cluster)
}

// recoverServerCA rebuilds the ServerCA bundle after the state was lost. The members' Secret does not contain this
// bundle, so it must be pieced together from ClientCA and from the CAs in the client Secrets. A CA is kept if:
//
//   - It signed the current server certificate.
//   - It is both in ClientCA and in a client Secret. It may have signed the previous server certificate, which some
//     members may still present.
//
// Any other CA in one client's Secret is dropped, so that it does not spread to all clients.
func (s *State) recoverServerCA(in Input) {
	var ofClients bundle
	for _, data := range in.Published {
		// Skip a Secret with a CA key, which belongs to the shared CA. Both sides trust that CA, but it must not sign
		// server certificates.
		if len(data[keyCAKey]) == 0 {
			ofClients.add(parse(data[keyCA]), false)
		}
	}
	for _, r := range slices.Concat(s.ClientCA, ofClients) {
		trustedByBoth := ofClients.index(r.Cert) >= 0 && s.ClientCA.index(r.Cert) >= 0
		if trustedByBoth || s.Server.verify(r.Cert, in.Now) == nil {
			s.ServerCA.add(parse(r.Cert), false)
		}
	}
}

// delivered reports whether all members have loaded this state and all existing client Secrets contain it.
func (s *State) delivered(in Input) bool {
	for name := range in.Clients {
		if data, exists := in.Published[name]; exists && !Contains(data, s.ClientSecret(name)) {
			return false
		}
	}
	return in.loadedByAll(pki.Digest(s.Directory()))
}

// Contains reports whether have contains every key of want with the same value. Additional keys are ignored.
func Contains(have, want Data) bool {
	for key, value := range want {
		if !bytes.Equal(have[key], value) {
			return false
		}
	}
	return true
}

// confirm advances everything that had to wait until the state was delivered: it records the confirmed mode and expiry,
// establishes new CAs and retires old CAs.
func (s *State) confirm(in Input) {
	s.ConfirmedMode, s.ConfirmedExpiry = s.Mode, expiry(s.Member.Cert, s.Server.Cert, s.Fallback.Cert)
	s.ChangingMetrics = false

	// Members report which files they have loaded, so the CAs that members trust are established at once. Clients
	// report nothing, so a CA in ServerCA first waits for trustDelay. That wait cannot start while the
	// ClusterTrustBundle, from which some clients read ServerCA, is outdated.
	s.MemberCA.establish(in.Now, noDelay)
	s.ClientCA.establish(in.Now, noDelay)
	if !in.TrustBundleOutdated {
		s.ServerCA.establish(in.Now, func(ca trustedCA) time.Duration { return s.trustDelay(in, ca) })
	}

	// The second argument is how long a CA stays after its last use. Clients may still hold copies of old certificates,
	// so a client CA stays for one certificate lifetime.
	s.MemberCA.retire(in.Now, 0, s.Member)
	s.ServerCA.retire(in.Now, 0, s.Server, s.Fallback)
	s.retireClientCAs(in, slices.Collect(maps.Values(s.Clients)))
	s.advanceEmergency()
}

// rotate starts or continues the rotation of the operator's CAs. A new value of the rotation annotation starts one.
func (s *State) rotate(in Input) error {
	request := in.Cluster.Annotations[api.AnnotationRotateCAs]
	requested := request != "" && request != s.RotationRequest
	if requested {
		s.RotationRequest = request
		s.Emergency = s.Emergency || strings.HasPrefix(request, api.EmergencyRotationPrefix)
	}
	return errors.Join(
		s.MemberIssuer.rotate(in, "member", requested, s.MemberCA),
		s.ClientIssuer.rotate(in, "client", requested, s.ClientCA, s.ServerCA),
		s.rotateShared(in, requested))
}

// trust updates the bundles. It adds the signing CAs, their successors and the user's CAs, and marks all other CAs as
// replaced, so that confirm can retire them. It also adopts the user's revocation list.
func (s *State) trust(in Input, provided userSecrets) {
	s.MemberCA.setCurrent(s.MemberIssuer, provided.member)
	s.ServerCA.setCurrent(s.ClientIssuer, provided.server)
	s.ClientCA.setCurrent(s.ClientIssuer, provided.clientCA)
	s.trustShared()
	if provided.revocationErr == nil {
		s.RevocationList = provided.revocationList
	}
	s.adoptSource(provided)
	// If the user removes their client CA from the spec, its clients must lose access now, not after a retirement.
	if provided.clientCA.name == "" {
		s.withdrawCAs(func(r trustedCA) bool { return r.FromUser })
	}
	s.readmitCAs() // a withdrawn CA that is back in ClientCA is valid again
	s.recordPodLifetime(in)
}

// recordPodLifetime keeps a client CA from being retired while Pods still have certificates from it. The operator
// signs certificates for Pods with a ServiceAccount on request, and the state does not list them. Each CA that can
// have signed one therefore records the longest lifetime of such a certificate.
func (s *State) recordPodLifetime(in Input) {
	for i, r := range s.ClientCA {
		signsForPods := !r.FromUser && !r.Shared && r.UnusedAt.IsZero()
		if signsForPods && hasServiceAccounts(in.Cluster) {
			s.ClientCA[i].PodLifetime = max(r.PodLifetime, PodCertificateLifetime(in.Cluster))
		}
	}
}

// issue creates and renews the certificates that are missing or due. An issuer's renew method returns the current
// certificate if it is still good. Its choose method does the same, but prefers a certificate that the user provides.
func (s *State) issue(in Input, provided userSecrets) (err error) {
	member := pki.Leaf{CommonName: string(pki.RoleMember), URI: in.memberIdentity().URI(), Server: true, Client: true}
	if s.Member, err = s.MemberIssuer.choose(in, s.Member, member, s.MemberCA, provided.member); err != nil {
		return err
	}

	server := pki.Leaf{CommonName: "raftsman-server", Hosts: in.Hosts, Server: true}
	if s.Server, err = s.ClientIssuer.choose(in, s.Server, server, s.ServerCA, provided.server); err != nil {
		return err
	}

	// A server certificate from the user may lack some host names, so the operator issues a fallback for those. Only
	// a certificate that the operator has issued has a Request.
	issuedByOperator := s.Server.Request != ""
	if issuedByOperator {
		s.Fallback = certificate{}
	} else if s.Fallback, err = s.ClientIssuer.renew(in, s.Fallback, server, s.ServerCA); err != nil {
		return err
	}

	return s.issueClients(in)
}

// issueClients creates and renews the certificates of the wanted clients, in.Clients, and forgets the other clients.
func (s *State) issueClients(in Input) (err error) {
	// Give each new client a grant, and end the grants of removed clients.
	s.grant(in)

	revoked, _ := pki.ParseRevoked(s.RevocationList) // fails if there is no list, and then nothing is revoked
	for name, leaf := range in.Clients {
		chain := parse(s.Clients[name].Cert)
		// Drop a revoked certificate, so that a new one is issued.
		if revoked.Check(chain) != nil || s.Grants.Check(chain) != nil {
			delete(s.Clients, name) // otherwise renew might keep the certificate during a rotation
		}

		leaf.Grant = s.Grants.Of(secretHolder(name, leaf))
		if s.Clients[name], err = s.ClientIssuer.renew(in, s.Clients[name], leaf, s.ClientCA); err != nil {
			return err
		}
	}

	// A client that is no longer wanted stays in the state until its Secret is deleted. The operator has no permission
	// to list Secrets, and would otherwise not find that Secret again.
	maps.DeleteFunc(s.Clients, func(name string, _ certificate) bool {
		_, wanted := in.Clients[name]
		_, exists := in.Published[name]
		return !wanted && !exists
	})
	return nil
}
