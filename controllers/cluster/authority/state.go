package authority

import (
	"crypto/x509"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"raftsman.dev/api/pki"
)

// State is the CAs, certificates, password hashes and client mode of one cluster. Its JSON form is stored: do not
// rename fields.
type State struct {
	MemberIssuer issuer   `json:"memberIssuer"`
	ClientIssuer issuer   `json:"clientIssuer"`
	Shared       sharedCA `json:"shared,omitzero"`
	// Members and the operator verify each other with MemberCA. Members verify clients with ClientCA. Clients verify
	// members with ServerCA.
	MemberCA bundle `json:"memberCA"`
	ClientCA bundle `json:"clientCA"`
	ServerCA bundle `json:"serverCA"`

	Member certificate `json:"member"`
	Server certificate `json:"server"`
	// Fallback is the operator's server certificate while Server is a user's, for the names that Server lacks.
	Fallback certificate `json:"fallback,omitzero"`
	// Clients are the client certificates by the name of their Secret.
	Clients map[string]certificate `json:"clients"`
	// RevocationList is the last usable list of revoked client certificates.
	RevocationList []byte `json:"revocationList,omitempty"`
	// Grants say which client certificates are in force. Their map and their list are replaced, never changed.
	Grants pki.Grants `json:"grants"`
	// Revoking is true from the end of a grant until all members that run have reported the new files.
	Revoking bool `json:"revoking,omitempty"`
	// Passwords are the passwords of spec.access by user. The map is replaced, never changed.
	Passwords map[string]password `json:"passwords,omitempty"`

	// Mode is the mode of the client port.
	Mode pki.Mode `json:"mode"`
	// ConfirmedMode and ConfirmedExpiry describe the newest directory that all members have reported.
	ConfirmedMode   pki.Mode  `json:"confirmedMode,omitempty"`
	ConfirmedExpiry time.Time `json:"confirmedExpiry,omitzero"`
	// RotationRequest is the last value of the annotation that has started a rotation.
	RotationRequest string `json:"rotationRequest,omitempty"`
}

// The keys of the Secret that stores a State. The CAs that sign have keys of their own, for use with other tools.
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

// Decode returns the state in a Secret; nil if it is missing or damaged.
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
	c.Clients = maps.Clone(s.Clients)
	return &c
}

// Directory returns the contents of the members' Secret.
func (s *State) Directory() Data {
	list := s.RevocationList
	if len(list) == 0 {
		list = []byte(pki.NoRevocationList)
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
		pki.FileClientGrants: s.Grants.Encode(),
		pki.FileFallbackCert: s.Fallback.Cert,
		pki.FileFallbackKey:  s.Fallback.Key,
	}
}

// TrustBundle returns the CAs of the server certificates for a ClusterTrustBundle, which accepts only CA
// certificates.
func (s *State) TrustBundle() string {
	cas := slices.DeleteFunc(parse(s.ServerCA.PEM()), func(c *x509.Certificate) bool { return !c.IsCA })
	return string(pki.EncodeCertificates(cas...))
}

// ClientSecret returns the contents of a client's Secret.
func (s *State) ClientSecret(name string) Data {
	data := Data{keyCA: s.ServerCA.PEM(), keyCert: s.Clients[name].Cert, keyKey: s.Clients[name].Key}
	s.addSharedCA(name, data)
	return data
}

// parse returns the certificates in PEM data; none if the data is damaged.
func parse(text []byte) []*x509.Certificate {
	all, _ := pki.ParseCertificates(text)
	return all
}

// expiry returns when the first of the certificates in some PEM data expires; zero if there are none.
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
