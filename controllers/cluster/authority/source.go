package authority

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"raftsman.dev/api/pki"
	"raftsman.dev/api/textfile"
	"raftsman.dev/controllers/cluster/model"
)

// spec.tls.clientCASecretName may hold the client CA of another RaftCluster, the source. Trusting that CA
// alone would admit every certificate that the source has revoked. The Secret must therefore also hold the two files of
// the source's members' Secret that record revocations, and the members of this cluster enforce both.

// sourceRevocations are the revocations of the cluster whose client CA is in the user's Secret.
type sourceRevocations struct {
	grants *pki.Grants // nil if the Secret has none
	list   []byte      // PEM
}

var errNoSourceGrants = errors.New("it has the CA of another RaftCluster but not that cluster's revocations: copy " +
	pki.FileClientGrants + " and " + pki.FileClientCRL + " from that cluster's Secret NAME-member into it")

// parseSource reads the revocations from the Secret with the user's client CAs.
func parseSource(data Data) (source sourceRevocations, err error) {
	if len(data[pki.FileClientGrants]) == 0 {
		return source, nil
	}
	if len(data[pki.FileClientGrants])+len(data[pki.FileClientCRL]) > 2*maxUserSecretBytes {
		return source, fmt.Errorf("its revocations are larger than %d bytes", 2*maxUserSecretBytes)
	}

	grants, err := pki.ParseGrants(data[pki.FileClientGrants])
	if err == nil && grants.Series == "" {
		err = errors.New("it has no series")
	}
	if err != nil {
		return source, fmt.Errorf("%s: %w", pki.FileClientGrants, err)
	}
	grants.AnonymousMetrics = nil

	list := data[pki.FileClientCRL]
	if textfile.Value(list) == pki.NoRevocationList {
		return sourceRevocations{grants: &grants}, nil
	}
	if _, err := pki.ParseRevoked(list); err != nil {
		return source, fmt.Errorf("%s is missing or invalid: %w", pki.FileClientCRL, err)
	}
	return sourceRevocations{grants: &grants, list: listAsPEM(cleaned(list))}, nil
}

// listAsPEM returns a valid revocation list in PEM, in which it can be concatenated with other lists.
func listAsPEM(list []byte) []byte {
	if block, _ := pem.Decode(list); block != nil {
		return slices.Concat(bytes.TrimSpace(list), []byte("\n"))
	}
	return pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: list})
}

// lacksSourceRevocations returns the operator-generated client CAs in the user's Secret, unless the Secret also has
// revocations.
func (o userSecrets) lacksSourceRevocations() []*x509.Certificate {
	if o.source.grants != nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(o.clientCA.cas), func(ca *x509.Certificate) bool {
		return !strings.HasPrefix(ca.Subject.CommonName, caNamePrefix("client"))
	})
}

// checkSource makes the user's client CA Secret unusable if it would add the CA of another cluster without that
// cluster's revocations. A CA that trusted already contains stays, because clients depend on it.
func (o *userSecrets) checkSource(in Input, trusted bundle) {
	isNew := func(ca *x509.Certificate) bool { return trusted.index(pki.EncodeCertificates(ca)) < 0 }
	if slices.ContainsFunc(o.lacksSourceRevocations(), isNew) {
		o.rejectClientCA(in, errNoSourceGrants)
	}
}

func (o *userSecrets) rejectClientCA(in Input, cause error) {
	name := o.clientCA.name
	o.clientCA = userSecret{name: name, err: in.unusable(name, "spec.tls.clientCASecretName", cause)}
}

// adoptSource stores the source's revocations. They stay in force if the Secret loses them, because its earlier CAs
// remain trusted for a while. They end when the field is removed from the spec, which withdraws those CAs.
func (s *State) adoptSource(provided userSecrets) {
	source := provided.source
	switch {
	case provided.clientCA.name == "":
		s.Grants.Source = nil
		s.SourceRevocationList = nil
	case source.grants != nil:
		isUpdate := s.Grants.Source != nil && !(bytes.Equal(s.Grants.Source.Encode(), source.grants.Encode()) &&
			bytes.Equal(s.SourceRevocationList, source.list))
		s.Revoking = s.Revoking || isUpdate
		s.Grants.Source = source.grants
		s.SourceRevocationList = source.list
	}
}

// describeSource warns if members accept certificates that the source may have revoked.
func (s *State) describeSource(provided userSecrets, t *model.TLS) {
	isForeign := func(ca *x509.Certificate) bool { return !ca.Equal(s.ClientIssuer.CA.Certificate) }
	if s.Grants.Source == nil && slices.ContainsFunc(provided.lacksSourceRevocations(), isForeign) {
		t.Warn(fmt.Sprintf("check Secret %s: %v", provided.clientCA.name, errNoSourceGrants))
	}
}
