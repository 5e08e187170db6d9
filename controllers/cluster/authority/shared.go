package authority

import (
	"crypto/x509"
	"slices"

	"raftsman.dev/api/pki"
)

// sharedCA is a client CA whose private key is given to another program, such as Kamaji, so that the program can issue
// client certificates itself. The operator signs nothing with this CA and other clients do not trust it, so the program
// cannot impersonate the cluster. The zero value means that no shared CA is configured.
type sharedCA struct {
	// SecretName is the name of the client Secret that receives the CA's key.
	SecretName string `json:"secretName"`
	// CA is the signing CA. Next is its successor during the first step of a rotation.
	CA   certificate `json:"root"`
	Next certificate `json:"next,omitzero"`
}

// rotateShared creates, rotates or removes the shared CA, according to the spec. requested is set if the user has asked
// for a rotation.
func (s *State) rotateShared(in Input, requested bool) (err error) {
	name := string(in.Cluster.Spec.TLS.SharedCASecretName)
	if name == "" { // removing the field from the spec revokes access
		s.Shared = sharedCA{}
		s.withdrawCAs(func(r trustedCA) bool { return r.Shared })
		return nil
	}

	// If the stored CA can be parsed, rotate it if necessary: the issuer creates a successor, and switches to it once
	// all members trust it. Otherwise there is no usable CA yet, so create one.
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

// trustShared adds the shared CA and its successor to the bundle with which members verify clients.
func (s *State) trustShared() {
	for _, ca := range slices.Concat(parse(s.Shared.CA.Cert), parse(s.Shared.Next.Cert)) {
		s.ClientCA.add([]*x509.Certificate{ca}, false)
		s.ClientCA[s.ClientCA.index(pki.EncodeCertificates(ca))].Shared = true
	}
}

// addSharedCA adds the shared CA and its key to data, the content of the Secret with the given name. It does so only
// for the shared CA's Secret, and only once all members trust the CA (it is "established" in the client CA bundle).
//
// The CA comes first in ca.crt, because Kamaji signs with the first certificate in that file, and uses all of them to
// verify the members.
func (s *State) addSharedCA(name string, data Data) {
	ca := s.Shared.CA
	if name == s.Shared.SecretName && s.ClientCA.established().index(ca.Cert) >= 0 {
		data[keyCA] = slices.Concat(ca.Cert, data[keyCA])
		data[keyCAKey] = ca.Key
	}
}
