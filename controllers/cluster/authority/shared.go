package authority

import (
	"crypto/x509"
	"slices"

	"raftsman.dev/api/pki"
)

// sharedCA is a CA of clients whose key another program holds. It signs nothing of the operator's, and other
// clients do not trust it, so that its holder cannot pose as the cluster. The zero value stands for none.
type sharedCA struct {
	// SecretName names the client Secret that has its key.
	SecretName string `json:"secretName"`
	// CA and Next are as in an issuer.
	CA   certificate `json:"root"`
	Next certificate `json:"next,omitzero"`
}

// rotateShared creates, replaces or removes the shared CA.
func (s *State) rotateShared(in Input, requested bool) (err error) {
	name := string(in.Cluster.Spec.TLS.SharedCASecretName)
	if name == "" { // removing the field revokes access
		s.Shared = sharedCA{}
		s.withdrawCAs(func(r trustedCA) bool { return r.Shared })
		return nil
	}

	i := issuer{Next: s.Shared.Next}
	if i.CA, err = pki.ParseCA(pki.KeyPair{Cert: s.Shared.CA.Cert, Key: s.Shared.CA.Key}); err == nil {
		err = i.rotate(in, "shared", requested, s.ClientCA)
	} else {
		i.CA, err = newCA(in, "shared")
	}
	if err != nil {
		return err
	}

	s.Shared = sharedCA{SecretName: name, CA: certificate{Cert: i.CA.Cert, Key: i.CA.Key}, Next: i.Next}
	return nil
}

// trustShared puts the shared CA and its successor into the bundle of the members.
func (s *State) trustShared() {
	for _, ca := range slices.Concat(parse(s.Shared.CA.Cert), parse(s.Shared.Next.Cert)) {
		s.ClientCA.add([]*x509.Certificate{ca}, false)
		s.ClientCA[s.ClientCA.index(pki.EncodeCertificates(ca))].Shared = true
	}
}

// addSharedCA adds the shared CA to its Secret, once all members accept its certificates. It comes first in ca.crt,
// because Kamaji signs with the first certificate of that file, and verifies the members with all of them.
func (s *State) addSharedCA(name string, data Data) {
	ca := s.Shared.CA
	if name == s.Shared.SecretName && s.ClientCA.established().index(ca.Cert) >= 0 {
		data[keyCA] = slices.Concat(ca.Cert, data[keyCA])
		data[keyCAKey] = ca.Key
	}
}
