package authority

import (
	"crypto/x509"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"raftsman.dev/api/pki"
)

// State holds the CAs, certificates, password hashes and client TLS mode of one cluster. It is stored as JSON in a
// Secret, so do not change the JSON field names.
type State struct {
	// An issuer holds a CA that the operator signs with: one for the members' certificates, and one for the clients'.
	// Shared is an optional client CA whose key is given to another program.
	MemberIssuer issuer   `json:"memberIssuer"`
	ClientIssuer issuer   `json:"clientIssuer"`
	Shared       sharedCA `json:"shared,omitzero"`
	// These are the sets of trusted CAs. Members and the operator verify each other with MemberCA. Members verify
	// clients with ClientCA. Clients verify members with ServerCA.
	MemberCA bundle `json:"memberCA"`
	ClientCA bundle `json:"clientCA"`
	ServerCA bundle `json:"serverCA"`

	// Member is the certificate for connections among members and with the operator. Server is the certificate that
	// members present to clients.
	Member certificate `json:"member"`
	Server certificate `json:"server"`
	// Fallback is a server certificate issued by the operator. It is set while Server is user-provided, and serves the
	// host names that Server does not cover.
	Fallback certificate `json:"fallback,omitzero"`
	// Clients are the client certificates, keyed by Secret name.
	Clients map[string]certificate `json:"clients"`
	// RevocationList is the last usable list of revoked client certificates.
	RevocationList []byte `json:"revocationList,omitempty"`
	// SourceRevocationList is the list of the cluster whose client CA the user provides. See sourceRevocations.
	SourceRevocationList []byte `json:"sourceRevocationList,omitempty"`
	// Grants determine which client certificates are valid. Each holder of a certificate has a numbered grant, and
	// removing the grant revokes the holder's certificates. The map and the slice in it are shared between clones of
	// the State, so replace them instead of modifying them.
	Grants pki.Grants `json:"grants"`
	// ImportedGrants are the grants of the clusters with which this cluster shares its client CA. See export.go.
	ImportedGrants []pki.Grants `json:"importedGrants,omitempty"`
	// Revoking is true from the removal of a grant until all running members have loaded the files without it.
	Revoking bool `json:"revoking,omitempty"`
	// Passwords are the password hashes for spec.access, keyed by user. Like Grants, the map must be replaced instead
	// of modified.
	Passwords map[string]password `json:"passwords,omitempty"`

	// Authenticates is always written as true. Without it, the operator of release 0.3 would not enable authentication
	// after a rollback.
	Authenticates bool `json:"authenticates,omitempty"`
	// ChangingMetrics is true from a change of Grants.AnonymousMetrics until all members have loaded it.
	ChangingMetrics bool `json:"changingMetrics,omitempty"`

	// Mode is the TLS mode of the client port.
	Mode pki.Mode `json:"mode"`
	// ConfirmedMode and ConfirmedExpiry are the client mode and the earliest certificate expiry of the newest TLS
	// directory that all members have loaded.
	ConfirmedMode   pki.Mode  `json:"confirmedMode,omitempty"`
	ConfirmedExpiry time.Time `json:"confirmedExpiry,omitzero"`
	// RotationRequest is the value of the rotation annotation that most recently started a rotation.
	RotationRequest string `json:"rotationRequest,omitempty"`
	// Emergency is true during an emergency rotation. RetiredCAs holds the fingerprints of the client CAs that routine
	// rotations have removed, and that the next emergency rotation withdraws. Replace the slice instead of modifying
	// it.
	Emergency  bool     `json:"emergency,omitempty"`
	RetiredCAs []string `json:"retiredCAs,omitempty"`
}

// These are the keys of the Secret that stores a State. The signing CAs are stored under separate keys, so that other
// tools can use them.
const (
	keyState                    = "state.json"
	keyMemberCA, keyMemberCAKey = "member-ca.crt", "member-ca.key"
	keyClientCA, keyClientCAKey = "client-ca.crt", "client-ca.key"
)

// Encode returns the contents of the Secret that stores the state.
func (s *State) Encode() (Data, error) {
	text, err := json.Marshal(s)
	member, client := s.MemberIssuer.CA, s.ClientIssuer.CA
	return Data{
		keyState:       text,
		keyMemberCA:    member.Cert,
		keyMemberCAKey: member.Key,
		keyClientCA:    client.Cert,
		keyClientCAKey: client.Key,
	}, err
}

// Decode returns the state stored in the data of a Secret, or nil if the state is missing or corrupt.
func Decode(data Data) *State {
	s := &State{}
	if json.Unmarshal(data[keyState], s) != nil || s.Clients == nil || !slices.Contains(clientModes, s.Mode) {
		return nil
	}
	var memberErr, clientErr error
	s.MemberIssuer.CA, memberErr = pki.ParseCA(pki.KeyPair{Cert: data[keyMemberCA], Key: data[keyMemberCAKey]})
	s.ClientIssuer.CA, clientErr = pki.ParseCA(pki.KeyPair{Cert: data[keyClientCA], Key: data[keyClientCAKey]})
	if memberErr != nil || clientErr != nil {
		return nil
	}
	return s
}

func (s *State) clone() *State {
	c := *s
	c.MemberCA = slices.Clone(s.MemberCA)
	c.ClientCA = slices.Clone(s.ClientCA)
	c.ServerCA = slices.Clone(s.ServerCA)
	c.ImportedGrants = slices.Clone(s.ImportedGrants)
	c.Clients = maps.Clone(s.Clients)
	return &c
}

// emptyRevocationList is a valid certificate revocation list without entries. Unlike pki.NoRevocationList, it can be
// followed by the list of another cluster. Members check neither its signature nor its dates (see pki.Revoked), so the
// same list serves all clusters and never needs renewal.
const emptyRevocationList = `-----BEGIN X509 CRL-----
MIHAMGgCAQEwCgYIKoZIzj0EAwIwJzElMCMGA1UEAwwccmFmdHNtYW46IG5vdGhp
bmcgaXMgcmV2b2tlZBcNMjYwMTAxMDAwMDAwWhgPOTk5OTEyMzEyMzU5NTlaoA4w
DDAKBgNVHRQEAwIBATAKBggqhkjOPQQDAgNIADBFAiEAvzNuyZJOmrbt0NLpgxiT
KW4KHMc9LzH5r++8phM3ewECIBwcUbaROdFXTzVOK3MGVfvCvv7df0lmxGoVTWCg
DkGK
-----END X509 CRL-----
`

// Directory returns the contents of the members' Secret, which the members mount as their TLS directory.
func (s *State) Directory() Data {
	list := s.RevocationList
	// A state that was rebuilt from the members' Secret may hold the word that an earlier operator wrote there.
	if len(list) == 0 || string(list) == pki.NoRevocationList {
		list = []byte(emptyRevocationList)
	}
	if len(s.SourceRevocationList) > 0 {
		list = slices.Concat(listAsPEM(list), s.SourceRevocationList)
	}

	return Data{
		pki.FileMemberCert:   s.Member.Cert,
		pki.FileMemberKey:    s.Member.Key,
		pki.FileMemberCA:     s.MemberCA.PEM(),
		pki.FileServerCert:   s.Server.Cert,
		pki.FileServerKey:    s.Server.Key,
		pki.FileClientCA:     s.ClientCA.PEM(),
		pki.FileClientMode:   []byte(s.Mode),
		pki.FileClientCRL:    list,
		pki.FileClientGrants: s.publishedGrants().Encode(),
		pki.FileFallbackCert: s.Fallback.Cert,
		pki.FileFallbackKey:  s.Fallback.Key,
	}
}

// TrustBundle returns the server CAs as PEM for a ClusterTrustBundle. It omits certificates that are not CA
// certificates, because Kubernetes rejects them there.
func (s *State) TrustBundle() string {
	cas := slices.DeleteFunc(parse(s.ServerCA.PEM()), func(c *x509.Certificate) bool { return !c.IsCA })
	return string(pki.EncodeCertificates(cas...))
}

// ClientSecret returns the contents of the named client Secret.
func (s *State) ClientSecret(name string) Data {
	data := Data{keyCA: s.ServerCA.PEM(), keyCert: s.Clients[name].Cert, keyKey: s.Clients[name].Key}
	s.addSharedCA(name, data)
	return data
}

// parse returns the certificates in the PEM text, or nil if the text is invalid.
func parse(text []byte) []*x509.Certificate {
	all, _ := pki.ParseCertificates(text)
	return all
}

// expiry returns the earliest expiry of all certificates in the PEM texts, or the zero time if there are none.
func expiry(texts ...[]byte) (first time.Time) {
	for _, text := range texts {
		for _, c := range parse(text) {
			if first.IsZero() || c.NotAfter.Before(first) {
				first = c.NotAfter
			}
		}
	}
	return first
}
