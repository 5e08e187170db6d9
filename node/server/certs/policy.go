package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"raftsman.dev/api/pki"
	"raftsman.dev/api/textfile"
)

// policy specifies who may connect to one port, according to one version of the TLS files. It is immutable. There are
// two kinds of ports:
//
//	port               Port.role           the other side's certificate
//	peer, admin        member, operator    is required, and must state that role
//	client, metrics    ""                  must state no role, and must not be revoked
//
// A certificate states its role and its cluster in a URI, called its identity (pki.Identity). The certificates of an
// etcd cluster have no identity, and are called "ordinary". Options.OrdinaryPeers allows them for members.
//
// The files come from etcd's flags, or from the TLS directory (Options.Dir, --tls-dir), which the operator writes.
type policy struct {
	port Port
	mode pki.Mode // plain text only (Disable), both (Allow), or TLS only (Require)

	pair    tls.Certificate
	chain   []*x509.Certificate // parsed from pair
	cluster string              // the cluster name in pair, if any; peer and admin ports only
	cas     []*x509.Certificate
	revoked pki.Revoked // client and metrics ports only
	grants  pki.Grants  // the operator's record of valid client certificates; the same ports only
	server  *tls.Config

	validity pki.Validity // of chain; zero if there is none

	anonymousMetrics *bool // if set, it decides the mode of the metrics port instead of the client mode

	fallback []tls.Certificate // an extra server certificate for host names that pair lacks; at most one

	ordinary bool  // certificates without an identity are accepted as members
	asInEtcd bool  // configured only with etcd's flags, so etcd's checks also apply to certificates with an identity
	names    Names // the allowed names in members' certificates
}

// parse builds a port's policy from the file contents.
func (o Options) parse(port Port, c contents, now func() time.Time) (p *policy, err error) {
	p = &policy{port: port, mode: pki.ModeDisable}
	f := o.Files(port)
	if !f.Enabled() {
		return p, nil
	}
	if p.mode, err = o.mode(port, c); err != nil {
		return nil, err
	}

	cert := o.describe(port, CertFile, f.Cert)
	if p.chain, err = pki.ParseCertificates(c[f.Cert]); err != nil {
		return nil, fmt.Errorf("%s: %w: use a PEM file with the certificate, followed by its intermediate certificates",
			cert, err)
	}
	if p.pair, err = pki.ParseKeyPair(c[f.Cert], c[f.Key]); err != nil {
		return nil, fmt.Errorf("%s: %w: use the unencrypted PEM private key of %s",
			o.describe(port, KeyFile, f.Key), err, f.Cert)
	}

	if f.CA != "" {
		if p.cas, err = pki.ParseCertificates(c[f.CA]); err != nil {
			return nil, fmt.Errorf("%s: %w: use the PEM certificates of the trusted CAs",
				o.describe(port, CAFile, f.CA), err)
		}
	}

	p.validity = p.ownValidity()
	if port.role() == "" {
		err = o.addClientRules(p, c)
	} else {
		err = o.addRoleRules(p, cert)
	}
	if err != nil {
		return nil, err
	}

	p.server = p.serverConfig(now)
	if o.allowsTLS12(port) {
		p.server.MinVersion = tls.VersionTLS12
		if p.server.CipherSuites, err = o.cipherSuites(); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// ownValidity returns the validity of the port's own certificate. Other members verify it with the same CAs as the
// port. Clients often do so too, but they may lack a renewed intermediate CA that is only in the port's CA file.
func (p *policy) ownValidity() pki.Validity {
	withCAs := pki.ValidityOf(p.chain, p.cas)
	presented := pki.ValidityOf(p.chain, nil)
	if p.port.role() == "" && presented.NotAfter.Before(withCAs.NotAfter) {
		return presented
	}
	return withCAs
}

// addClientRules sets the fields of p that only the client and metrics ports use.
func (o Options) addClientRules(p *policy, c contents) (err error) {
	if p.revoked, err = o.revoked(c); err != nil {
		return err
	}
	if p.grants, err = o.grants(c); err != nil {
		return err
	}
	if p.port == Metrics {
		o.addMetricsRules(p)
	}
	p.fallback, err = o.fallback(c)
	return err
}

// addMetricsRules applies an explicit choice of who may read the metrics.
func (o Options) addMetricsRules(p *policy) {
	p.anonymousMetrics = p.grants.AnonymousMetrics
	if o.AnonymousMetrics {
		p.anonymousMetrics = new(true)
	}

	switch {
	case p.anonymousMetrics == nil:
	case *p.anonymousMetrics:
		p.mode = pki.ModeAllow
	default:
		p.mode = pki.ModeRequire
	}
}

// addRoleRules sets the fields of p that only the peer and admin ports use. It returns an error if the port's own
// certificate is unfit for a member. cert describes that certificate's file, for the error message.
func (o Options) addRoleRules(p *policy, cert string) error {
	id, hasIdentity := pki.IdentityOf(p.chain[0])
	isAllowedOrdinary := !hasIdentity && o.OrdinaryPeers
	if id.Role != pki.RoleMember && !isAllowedOrdinary {
		return fmt.Errorf("%s: the certificate does not identify a member: issue it with the URI %v",
			cert, pki.Identity{Cluster: "NAME", Role: pki.RoleMember})
	}

	p.cluster = id.Cluster
	p.names = o.PeerNames
	if !o.OrdinaryPeers {
		return nil
	}

	usesEtcdFlags := o.Dir == ""
	if p.port == Peer {
		p.ordinary = true
		p.asInEtcd = usesEtcdFlags
		return nil
	}

	// This is the admin port. If the member's own certificate has an identity, its CA can also issue operator
	// certificates, so the port need not accept ordinary certificates.
	p.ordinary = !hasIdentity
	// etcd has no flag for a separate admin CA, so a port with such a CA is not configured as in etcd.
	p.asInEtcd = usesEtcdFlags && o.Admin.CA == ""
	return nil
}

// restoreRevocationList is the remedy for an empty or deleted revocation list in the TLS directory.
const restoreRevocationList = "restore the revocation list or, to revoke nothing, write the word " +
	pki.NoRevocationList + " into that file"

// revoked returns the revoked client certificates, from --client-crl-file if that is set, and otherwise from the TLS
// directory. An empty file is an error, because a truncated list must not lift all revocations. A file that revokes
// nothing contains the word pki.NoRevocationList.
func (o Options) revoked(c contents) (pki.Revoked, error) {
	flag, path := "--client-crl-file", o.ClientCRL
	if path == "" {
		flag, path = "--tls-dir:", o.path(pki.FileClientCRL)
		file, exists := c[path]
		switch {
		case o.Dir == "", !exists, textfile.Value(file) == pki.NoRevocationList:
			return nil, nil
		case len(file) == 0:
			return nil, fmt.Errorf("--tls-dir: %s is empty: %s", path, restoreRevocationList)
		}
	}

	revoked, err := pki.ParseRevoked(c[path])
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w: use a certificate revocation list in DER or PEM", flag, path, err)
	}
	return revoked, nil
}

// grants parses the grants file in the TLS directory, in which the operator records which client certificates are
// valid.
func (o Options) grants(c contents) (pki.Grants, error) {
	if o.Dir == "" {
		return pki.Grants{}, nil
	}

	path := o.path(pki.FileClientGrants)
	grants, err := pki.ParseGrants(c[path])
	if err != nil {
		return grants, fmt.Errorf("--tls-dir: %s: %w: restore the file that the operator has written", path, err)
	}
	return grants, nil
}

// fallback returns the TLS directory's fallback server certificate, if there is one.
func (o Options) fallback(c contents) ([]tls.Certificate, error) {
	cert, key := o.path(pki.FileFallbackCert), o.path(pki.FileFallbackKey)
	if o.Dir == "" || len(c[cert]) == 0 {
		return nil, nil
	}

	pair, err := pki.ParseKeyPair(c[cert], c[key])
	if err != nil {
		return nil, fmt.Errorf("--tls-dir: %s: %w: use a PEM certificate, with its private key in %s", cert, err, key)
	}
	return []tls.Certificate{pair}, nil
}

// mode returns the TLS mode for a port that has a certificate.
func (o Options) mode(port Port, c contents) (pki.Mode, error) {
	if port.role() != "" {
		return pki.ModeRequire, nil
	}
	if o.Dir == "" && port == Metrics && o.PlainMetrics {
		return pki.ModeAllow, nil
	}

	path := o.path(pki.FileClientMode)
	text, exists := c[path]
	if !exists {
		return pki.ModeRequire, nil
	}

	mode := pki.Mode(textfile.Value(text))
	valid := []pki.Mode{pki.ModeDisable, pki.ModeAllow, pki.ModeRequire}
	if !slices.Contains(valid, mode) {
		return "", fmt.Errorf("--tls-dir: %s holds %.20q: write one of %v", path, mode, valid)
	}
	if port == Metrics && mode == pki.ModeDisable {
		return pki.ModeAllow, nil // probes use HTTPS in every mode
	}
	return mode, nil
}

func (p *policy) serverConfig(now func() time.Time) *tls.Config {
	c := &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Time:                   now,
		SessionTicketsDisabled: true,
		// A client gets the first certificate that matches its server name, or the first certificate if none matches.
		Certificates: append([]tls.Certificate{p.pair}, p.fallback...),
	}
	if p.port == Client {
		c.NextProtos = []string{"h2", "http/1.1"}
	}

	switch {
	case p.port.role() != "":
		c.ClientAuth = tls.RequireAnyClientCert // verified by VerifyConnection
		c.VerifyConnection = func(s tls.ConnectionState) error { return p.verifyRole(s.PeerCertificates, now()) }
	case p.cas != nil:
		c.ClientCAs = pki.NewPool(p.cas)
		c.ClientAuth = tls.VerifyClientCertIfGiven
		c.VerifyConnection = func(s tls.ConnectionState) error {
			return errors.Join(rejectMembers(s), p.revoked.Check(s.PeerCertificates), p.checkGrants(s.VerifiedChains))
		}
		if p.port == Client && p.needsCertificate() {
			c.ClientAuth = tls.RequireAndVerifyClientCert
		}
	}

	return c
}

func (p *policy) needsCertificate() bool { return p.mode == pki.ModeRequire && p.cas != nil }

// rejectMembers rejects member and operator certificates on the client and metrics ports. This keeps the roles separate
// even if one CA signs for both members and clients.
func rejectMembers(s tls.ConnectionState) error {
	if len(s.PeerCertificates) > 0 {
		if id, ok := pki.IdentityOf(s.PeerCertificates[0]); ok {
			return fmt.Errorf("the certificate identifies %v: use a client's certificate on this port", id)
		}
	}
	return nil
}

var (
	errPlainText = errors.New("the port requires TLS, but the connection uses plain text")
	errNoTLS     = errors.New(
		"the port does not use TLS: connect in plain text, or check its certificate flags and mode")
)

// recheck checks an open connection after the TLS files have changed, so that a revocation also affects clients that
// stay connected. It returns nil if the connection may stay open, and otherwise the reason to close it. A role is
// verified as of the time of the handshake (c.since), so a certificate that has merely expired closes no connection.
func (p *policy) recheck(c *conn) error {
	switch {
	case c.exempt: // plain text on an address that always allows it
		return nil
	case !c.secure && p.mode == pki.ModeRequire:
		return errPlainText
	case c.secure && p.port.role() != "":
		return p.verifyRole(c.chain, c.since)
	case p.port == Client && p.needsCertificate() && len(c.chain) == 0:
		return errors.New("the port requires a client certificate")
	}
	return errors.Join(p.revoked.Check(c.chain), p.checkGrants(c.verified), p.recheckClientCA(c))
}

// checkGrants returns an error if, in each of the verified chains, the operator has revoked the certificate or its CA.
func (p *policy) checkGrants(chains [][]*x509.Certificate) (err error) {
	for _, chain := range chains {
		if err = p.grants.Check(chain); err == nil {
			break // one valid chain is enough
		}
	}
	return err
}

// warning returns the reason why other parties will reject the port's own certificate, or "" if there is none.
func (p *policy) warning(now time.Time) string {
	if p.chain == nil {
		return ""
	}

	switch {
	case now.After(p.validity.NotAfter):
		return fmt.Sprintf("the certificate has expired at %s: new connections fail until it is renewed", p.validity)
	case now.Before(p.chain[0].NotBefore):
		return fmt.Sprintf("the certificate is not valid before %s: check this machine's clock",
			p.chain[0].NotBefore.Format(time.RFC3339))
	case p.port != Peer:
		return ""
	case pki.VerifyChain(p.chain, p.cas, now, x509.ExtKeyUsageAny) != nil:
		return "no valid member CA has signed the certificate: members with the same CAs reject it"
	}

	if err := p.verifyRole(p.chain, now); err != nil {
		return "members with the same settings reject the certificate: " + err.Error()
	}
	return ""
}
