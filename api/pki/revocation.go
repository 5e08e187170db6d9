package pki

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
)

// NoRevocationList is the content of a FileClientCRL that deliberately revokes nothing. A newline may follow it.
const NoRevocationList = "none"

// Revoked holds the serial numbers of revoked certificates, in decimal.
//
// As in etcd, a serial number is revoked for all issuers, and neither the signature nor the dates of a list are
// checked. The file is trusted as much as the CA file, and ignoring a list because of such a check would let a stolen
// key in.
type Revoked map[string]bool

// ParseRevoked parses one revocation list in DER, or several in PEM. It returns an error if any list is truncated or
// corrupt, because skipping that list would admit the certificates that it revokes.
func ParseRevoked(file []byte) (Revoked, error) {
	blocks, err := decodePEM(file)
	if err != nil {
		return nil, err
	}
	if len(blocks) == 0 {
		blocks = []*pem.Block{{Bytes: file}}
	}

	all := Revoked{}
	for _, block := range blocks {
		if err := all.add(block.Bytes); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// add adds the serial numbers of one list in DER.
func (r Revoked) add(der []byte) error {
	list, err := x509.ParseRevocationList(der)
	if err == nil {
		for _, entry := range list.RevokedCertificateEntries {
			r[entry.SerialNumber.String()] = true
		}
		return nil
	}

	// OpenSSL writes version 1, which is encoded as 0, unless its configuration sets crlnumber.
	old, oldErr := x509.ParseDERCRL(der) //nolint:staticcheck // its replacement rejects version 1
	if oldErr != nil || old.TBSCertList.Version != 0 {
		return err
	}
	for _, entry := range old.TBSCertList.RevokedCertificates {
		r[entry.SerialNumber.String()] = true
	}
	return nil
}

// Check returns an error if any certificate in the chain is revoked.
func (r Revoked) Check(chain []*x509.Certificate) error {
	for _, c := range chain {
		if r[c.SerialNumber.String()] {
			return fmt.Errorf("the certificate with serial number %x is revoked", c.SerialNumber)
		}
	}
	return nil
}
