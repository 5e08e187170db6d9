package pki

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// ErrGrantEnded means that the operator has withdrawn the access for which a certificate was issued.
var ErrGrantEnded = errors.New("the certificate is revoked, because its entry in the RaftCluster's spec was removed")

// Grants say which client certificates of the operator are in force. The zero value revokes nothing.
//
// A user's name cannot say that: root always exists, and a user may come back. A list of revoked certificates would
// grow without bound, and the operator keeps no record of the Pods' certificates. So each holder gets a number, which
// all its certificates carry, and which is never used again:
//
//	root is added      Last 1   Holders {root: 1}
//	shop is added      Last 2   Holders {root: 1, shop: 2}
//	root is removed    Last 2   Holders {shop: 2}             1 is revoked
//	root is added      Last 3   Holders {root: 3, shop: 2}    1 stays revoked
//
// A number above Last is accepted, so a new certificate works before a member has the new file. A renewal keeps the
// number, so the previous certificate works until it expires.
type Grants struct {
	// Series tells the numbers of this cluster from the numbers of another one whose CA it trusts.
	Series string `json:"series"`
	// Last is the highest number so far.
	Last uint64 `json:"last"`
	// Holders has the numbers that are in force. Members do not interpret its keys.
	Holders map[string]uint64 `json:"holders"`
	// WithdrawnCAs are the fingerprints of CAs that were removed from the spec. Members close the connections of
	// their certificates, unlike after a rotation.
	WithdrawnCAs []string `json:"withdrawnRoots,omitempty"`
}

// ParseGrants parses the file FileClientGrants, which may be empty. The error comes from json.Unmarshal.
func ParseGrants(file []byte) (g Grants, err error) {
	if len(file) > 0 {
		err = json.Unmarshal(file, &g)
	}
	return g, err
}

// Encode returns the contents of the file FileClientGrants.
func (g Grants) Encode() []byte {
	text, _ := json.Marshal(g) // strings and numbers are always encoded
	return text
}

// Of returns the value of Leaf.Grant for a holder; empty if it has no grant.
func (g Grants) Of(holder string) string {
	number, exists := g.Holders[holder]
	if !exists {
		return ""
	}
	return g.prefix() + strconv.FormatUint(number, 10)
}

func (g Grants) prefix() string { return "grant " + g.Series + "-" }

// Check returns ErrGrantEnded if a certificate of the chain has a grant that has ended, or is a withdrawn CA.
func (g Grants) Check(chain []*x509.Certificate) error {
	for _, c := range chain {
		withdrawn := len(g.WithdrawnCAs) > 0 && slices.Contains(g.WithdrawnCAs, Fingerprint(c))
		if withdrawn || slices.ContainsFunc(c.Subject.OrganizationalUnit, g.hasEnded) {
			return ErrGrantEnded
		}
	}
	return nil
}

func (g Grants) hasEnded(grant string) bool {
	digits, ofSeries := strings.CutPrefix(grant, g.prefix())
	number, err := strconv.ParseUint(digits, 10, 64)
	if !ofSeries || err != nil || number > g.Last {
		return false
	}
	return !slices.Contains(slices.Collect(maps.Values(g.Holders)), number)
}

// Fingerprint identifies a certificate.
func Fingerprint(c *x509.Certificate) string { return fmt.Sprintf("%.16x", sha256.Sum256(c.Raw)) }
