package certs

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"raftsman.dev/api/pki"
)

const (
	adviceReplaceCAs = "replace the CAs, as docs/guides/standalone.md describes"
	adviceRestore    = "restore the directory from your copy, or " + adviceReplaceCAs
)

// Issue writes new certificates to the new directory dir, like Create. However, it signs them with the existing CAs in
// the directory from, which Create wrote earlier. A running cluster therefore accepts the certificates, whether they
// are for a new host or replace expiring certificates.
//
// Issue does not modify from, and does not copy the CAs' keys. It returns the same errors as Create. It also fails if a
// CA is missing, belongs to another cluster, or is not valid for the whole lifetime.
func Issue(dir, from string, hosts []string, now time.Time, lifetime time.Duration) error {
	if err := cmp.Or(checkHosts(hosts), checkOutput(dir, lifetime)); err != nil {
		return err
	}

	earlier := Options{Dir: filepath.Join(from, DirMember)}
	members, memberCert, err := loadCA(caFiles(from, memberCA), earlier.Files(Peer).Cert)
	if err != nil {
		return fmt.Errorf("--from: %w", err)
	}
	clients, _, err := loadCA(caFiles(from, clientCA), earlier.Files(Client).Cert)
	if err != nil {
		return fmt.Errorf("--from: %w", err)
	}

	if err := cmp.Or(checkValidity(members, now, lifetime), checkValidity(clients, now, lifetime)); err != nil {
		return fmt.Errorf("--from: %w", err)
	}

	// Reuse the cluster name, because members reject a peer whose certificate has another name, even if their CA signed
	// it.
	identity, ok := pki.IdentityOf(memberCert)
	if !ok {
		return fmt.Errorf("--from: %s does not specify a cluster: %s", earlier.Files(Peer).Cert, adviceRestore)
	}

	cas := map[string]*pki.CA{memberCA: members, clientCA: clients}
	files, err := issueAll(cas, identity.Cluster, hosts, now, lifetime)
	if err != nil {
		return err
	}
	return files.write(dir)
}

// IssueUser writes a client certificate for a user to the new directory dir, in the layout of CredentialFiles. Like
// Issue, it signs with the client CA in the directory from, and it returns the same errors.
func IssueUser(dir, from, user string, now time.Time, lifetime time.Duration) error {
	if err := checkOutput(dir, lifetime); err != nil {
		return err
	}

	earlier := Options{Dir: filepath.Join(from, DirMember)}
	ca, _, err := loadCA(caFiles(from, clientCA), earlier.Files(Client).Cert)
	if err != nil {
		return fmt.Errorf("--from: %w", err)
	}
	if err := checkValidity(ca, now, lifetime); err != nil {
		return fmt.Errorf("--from: %w", err)
	}

	files := contents{}
	leaf := pki.Leaf{CommonName: user, Client: true}
	if err := files.issue(CredentialFiles(""), ca, leaf, now, lifetime); err != nil {
		return err
	}
	return files.write(dir)
}

// loadCA reads a CA and the certificate at signedPath, and checks that the CA signed that certificate. The certificate
// may have expired, because a late renewal must still work.
func loadCA(f Files, signedPath string) (*pki.CA, *x509.Certificate, error) {
	read := contents{}
	for _, path := range []string{f.Cert, f.Key, signedPath} {
		if err := read.add(path); err != nil {
			return nil, nil, fmt.Errorf("cannot read %s: %w: specify the directory in which `raftsman certs` has "+
				"created the CAs; if it is lost, %s", path, cmp.Or(errors.Unwrap(err), err), adviceReplaceCAs)
		}
	}

	ca, err := pki.ParseCA(pki.KeyPair{Cert: read[f.Cert], Key: read[f.Key]})
	if err != nil {
		return nil, nil, fmt.Errorf("%s and %s are not a CA and its key: %w: %s", f.Cert, f.Key, err, adviceRestore)
	}

	signed, err := pki.ParseCertificates(read[signedPath])
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w: %s", signedPath, err, adviceRestore)
	}
	if err := signed[0].CheckSignatureFrom(ca.Certificate); err != nil {
		return nil, nil, fmt.Errorf("the CA %s has not signed %s: %w: %s", f.Cert, signedPath, err, adviceRestore)
	}
	return ca, signed[0], nil
}

// checkValidity rejects a CA that is not valid for the whole lifetime. Otherwise signing would silently shorten the new
// certificates, and they would expire before their next planned renewal.
func checkValidity(ca *pki.CA, now time.Time, lifetime time.Duration) error {
	c := ca.Certificate
	name := c.Subject.CommonName
	expiry := c.NotAfter.Format(time.RFC3339)
	remaining := c.NotAfter.Sub(now)

	switch {
	case now.Before(c.NotBefore):
		return fmt.Errorf("the CA %q is not valid before %s: check this machine's clock",
			name, c.NotBefore.Format(time.RFC3339))
	case remaining <= 0:
		return fmt.Errorf("the CA %q has expired at %s: %s", name, expiry, adviceReplaceCAs)
	case remaining < lifetime:
		return fmt.Errorf("the CA %q expires at %s, before the new certificates would: set --lifetime below %v, or %s",
			name, expiry, remaining.Truncate(time.Minute), adviceReplaceCAs)
	}
	return nil
}
