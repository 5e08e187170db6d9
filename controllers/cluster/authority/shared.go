package authority

import (
	"crypto/x509"
	"slices"

	"raftsman.dev/api/pki"
)

// sharedRoot is a root of clients whose key another program holds. It signs nothing of the operator's, and other
// clients do not trust it, so that its holder cannot pose as the cluster. The zero value stands for none.
type sharedRoot struct {
	// SecretName names the client Secret that has its key.
	SecretName string `json:"secretName"`
	// Root and Next are as in an issuer.
	Root certificate `json:"root"`
	Next certificate `json:"next,omitzero"`
}

// rotateShared creates, replaces or removes the shared root.
func (s *State) rotateShared(in Input, requested bool) (err error) {
	name := string(in.Cluster.Spec.TLS.SharedRootSecretName)
	if name == "" { // removing the field revokes access
		s.Shared = sharedRoot{}
		s.withdrawRoots(func(r trustedRoot) bool { return r.Shared })
		return nil
	}

	i := issuer{Next: s.Shared.Next}
	if i.Root, err = pki.ParseRoot(pki.KeyPair{Cert: s.Shared.Root.Cert, Key: s.Shared.Root.Key}); err == nil {
		err = i.rotate(in, "shared", requested, s.ClientCA)
	} else {
		i.Root, err = newRoot(in, "shared")
	}
	if err != nil {
		return err
	}

	s.Shared = sharedRoot{SecretName: name, Root: certificate{Cert: i.Root.Cert, Key: i.Root.Key}, Next: i.Next}
	return nil
}

// trustShared puts the shared root and its successor into the bundle of the members.
func (s *State) trustShared() {
	for _, root := range slices.Concat(parse(s.Shared.Root.Cert), parse(s.Shared.Next.Cert)) {
		s.ClientCA.add([]*x509.Certificate{root}, false)
		s.ClientCA[s.ClientCA.index(pki.EncodeCertificates(root))].Shared = true
	}
}

// addSharedRoot adds the shared root to its Secret, once all members accept its certificates. It comes first in ca.crt,
// because Kamaji signs with the first certificate of that file, and verifies the members with all of them.
func (s *State) addSharedRoot(name string, data Data) {
	root := s.Shared.Root
	if name == s.Shared.SecretName && s.ClientCA.established().index(root.Cert) >= 0 {
		data[keyCA] = slices.Concat(root.Cert, data[keyCA])
		data[keyCAKey] = root.Key
	}
}
