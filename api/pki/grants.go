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

	"raftsman.dev/api/textfile"
)

// ErrGrantEnded means that the operator has revoked the access for which a certificate was issued.
var ErrGrantEnded = errors.New(
	"the certificate is revoked, because its entry in the RaftCluster's spec was removed or its CA was withdrawn")

// Grants records which of the client certificates that the operator has issued are still valid. The zero value revokes
// nothing.
//
// The user name cannot decide that, because root always exists and a removed user may be added again. A list of revoked
// certificates would grow without limit, and the operator keeps no record of the Pods' certificates. Instead, each
// certificate holder gets a grant number, which all its certificates carry and which is never reused:
//
//	root is added      Last 1   Holders {root: 1}
//	shop is added      Last 2   Holders {root: 1, shop: 2}
//	root is removed    Last 2   Holders {shop: 2}             1 is revoked
//	root is added      Last 3   Holders {root: 3, shop: 2}    1 stays revoked
//
// Numbers above Last are accepted, so a new certificate works even before a member has received the updated file. A
// renewal keeps the number, so the previous certificate works until it expires.
type Grants struct {
	// Series distinguishes this cluster's numbers from the numbers of another cluster whose CA it trusts.
	Series string `json:"series"`
	// Last is the highest number issued so far.
	Last uint64 `json:"last"`
	// Holders maps each current holder to its number. Members do not interpret the keys.
	Holders map[string]uint64 `json:"holders"`
	// WithdrawnCAs holds the fingerprints of CAs that were removed from the spec or by an emergency rotation. Members
	// close existing connections that use certificates from these CAs, which they do not do after a normal rotation.
	WithdrawnCAs []string `json:"withdrawnRoots,omitempty"`

	// Source holds the grants of another cluster whose client CA this cluster trusts, as it does during a move.
	Source *Grants `json:"source,omitempty"`
	// AnonymousMetrics specifies whether clients without a certificate may read the metrics. If it is nil, they may do
	// so unless the Mode is ModeRequire.
	AnonymousMetrics *bool `json:"anonymousMetrics,omitempty"`
}

// ParseGrants parses the contents of FileClientGrants, which may be empty. Any error comes from json.Unmarshal.
func ParseGrants(file []byte) (g Grants, err error) {
	if len(file) > 0 {
		err = json.Unmarshal(textfile.Clean(file), &g)
	}
	return g, err
}

// Encode returns the contents of the file FileClientGrants.
func (g Grants) Encode() []byte {
	text, _ := json.Marshal(g) // cannot fail for strings and numbers
	return text
}

// Of returns the value of Leaf.Grant for the holder, or "" if the holder has no grant.
func (g Grants) Of(holder string) string {
	number, exists := g.Holders[holder]
	if !exists {
		return ""
	}
	return g.prefix() + strconv.FormatUint(number, 10)
}

func (g Grants) prefix() string { return "grant " + g.Series + "-" }

// Check returns ErrGrantEnded if any certificate in the chain carries a revoked grant number or is a withdrawn CA.
func (g Grants) Check(chain []*x509.Certificate) error {
	for _, c := range chain {
		withdrawn := len(g.WithdrawnCAs) > 0 && slices.Contains(g.WithdrawnCAs, Fingerprint(c))
		if withdrawn || slices.ContainsFunc(c.Subject.OrganizationalUnit, g.hasEnded) {
			return ErrGrantEnded
		}
	}
	if g.Source != nil {
		return g.Source.Check(chain)
	}
	return nil
}

// hasEnded reports whether grant is a number of this series that was issued and that no holder has any more.
func (g Grants) hasEnded(grant string) bool {
	digits, ofSeries := strings.CutPrefix(grant, g.prefix())
	number, err := strconv.ParseUint(digits, 10, 64)
	if !ofSeries || err != nil || number > g.Last {
		return false
	}
	return !slices.Contains(slices.Collect(maps.Values(g.Holders)), number)
}

// Fingerprint returns a truncated SHA-256 hash of the certificate, in hexadecimal.
func Fingerprint(c *x509.Certificate) string { return fmt.Sprintf("%.16x", sha256.Sum256(c.Raw)) }
