package authority

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"raftsman.dev/api/pki"
	"raftsman.dev/controllers/cluster/model"
)

// A standby, a restored cluster and the target of a move must admit the clients of their source, and those clients must
// trust them. They therefore import the source's client CAs with their keys, and its revocations. The member CA is not
// exported, so the members and operators of the two clusters have no access to each other's peer and admin ports.
//
// An import is applied once. It replaces the CAs only while the cluster serves no clients, so a late or repeated import
// cannot undo a rotation. It only ever adds revocations, so an old export cannot admit a revoked client again.
//
// Each cluster keeps numbering its own grants in its own series, because both may add holders independently.

// export is the part of a State that clients depend on.
type export struct {
	CA       certificate `json:"ca"`
	NextCA   certificate `json:"nextCA,omitzero"`
	Shared   sharedCA    `json:"shared,omitzero"`
	ClientCA bundle      `json:"clientCA"`
	ServerCA bundle      `json:"serverCA"`

	// Grants has one element for each series.
	Grants       []pki.Grants `json:"grants"`
	WithdrawnCAs []string     `json:"withdrawnCAs,omitempty"`
	RetiredCAs   []string     `json:"retiredCAs,omitempty"`
	Emergency    bool         `json:"emergency,omitempty"`
}

// Import is an export of another cluster that waits to be applied. The zero value means that there is none.
type Import struct {
	// SecretName is the Secret that requests the import.
	SecretName string
	// Export is the result of State.Export, unless Err explains why it is unavailable.
	Export []byte
	Err    error
}

// Export returns the value for Import.Export. It contains the private keys of the client CAs.
func (s *State) Export() ([]byte, error) {
	return json.Marshal(export{
		CA:           certificate{Cert: s.ClientIssuer.CA.Cert, Key: s.ClientIssuer.CA.Key},
		NextCA:       s.ClientIssuer.Next,
		Shared:       s.Shared,
		ClientCA:     s.ClientCA,
		ServerCA:     s.ServerCA,
		Grants:       seriesOf(s.publishedGrants()),
		WithdrawnCAs: s.Grants.WithdrawnCAs,
		RetiredCAs:   s.RetiredCAs,
		Emergency:    s.Emergency,
	})
}

// parseImport returns the waiting export, or nil if there is none or it is unusable.
func (in Input) parseImport() (*export, error) {
	if in.Import.SecretName == "" || in.Import.Err != nil {
		return nil, in.Import.Err
	}

	e := &export{}
	if err := json.Unmarshal(in.Import.Export, e); err != nil {
		return nil, fmt.Errorf("the export is damaged: %w", err)
	}
	return e, nil
}

// importedIssuer returns the issuer of the export, or the reason why the cluster must not use it. s may be nil.
func (s *State) importedIssuer(in Input, e *export) (issuer, error) {
	ca, err := pki.ParseCA(pki.KeyPair{Cert: e.CA.Cert, Key: e.CA.Key})
	switch {
	case err != nil:
		return issuer{}, fmt.Errorf("the export is damaged: %w", err)
	case !canRenew(in, ca.Certificate):
		return issuer{}, fmt.Errorf("the exported CA is valid only from %s to %s",
			formatTime(ca.Certificate.NotBefore), formatTime(ca.Certificate.NotAfter))
	case s == nil:
	case slices.Contains(s.Grants.WithdrawnCAs, pki.Fingerprint(ca.Certificate)):
		return issuer{}, errors.New("the exported CA has been withdrawn by an emergency rotation")
	case in.servesClients() && s.ClientCA.index(ca.Cert) < 0:
		return issuer{}, errors.New("this cluster already serves clients with another CA")
	}
	return issuer{CA: ca, Next: e.NextCA}, nil
}

func (in Input) servesClients() bool {
	return in.Seen.Persisted.Initialized && !in.Cluster.IsStandby() && !in.Cluster.Migrates()
}

// CheckImport returns the reason why Next cannot apply in.Import completely, or nil. s may be nil.
func (s *State) CheckImport(in Input) error {
	e, err := in.parseImport()
	if e != nil {
		_, err = s.importedIssuer(in, e)
	}
	if err != nil {
		return fmt.Errorf("cannot import the CAs: %w; to continue without them, delete Secret %s",
			err, in.Import.SecretName)
	}
	return nil
}

// applyImport applies as much of in.Import as it may. describeImport reports the rest.
func (s *State) applyImport(in Input) {
	e, _ := in.parseImport()
	if e == nil {
		return
	}

	before := string(s.publishedGrants().Encode())
	for _, g := range e.Grants {
		s.importGrants(g)
	}

	if imported, err := s.importedIssuer(in, e); err == nil && !in.servesClients() {
		s.ClientIssuer = imported
		s.Shared = e.Shared
		s.ClientCA = e.ClientCA
		s.ServerCA = e.ServerCA
		s.RetiredCAs = union(s.RetiredCAs, e.RetiredCAs)
		s.Emergency = s.Emergency || e.Emergency

		// An older export may still trust a CA that a newer one has withdrawn.
		s.Grants.WithdrawnCAs = union(s.Grants.WithdrawnCAs, e.WithdrawnCAs)
		s.ClientCA = slices.DeleteFunc(s.ClientCA, s.isWithdrawn)
	}
	s.Revoking = s.Revoking || before != string(s.publishedGrants().Encode())
}

func (s *State) isWithdrawn(ca trustedCA) bool {
	certs := parse(ca.Cert)
	return len(certs) > 0 && slices.Contains(s.Grants.WithdrawnCAs, pki.Fingerprint(certs[0]))
}

// union returns a copy of the fingerprints in old, followed by those that only added has.
func union(old, added []string) []string {
	isKnown := func(fingerprint string) bool { return slices.Contains(old, fingerprint) }
	return newest(slices.Concat(old, slices.DeleteFunc(slices.Clone(added), isKnown)))
}

// describeImport keeps the cluster from being ready while an import cannot be applied. s may be nil.
func (s *State) describeImport(in Input, t *model.TLS) {
	err := s.CheckImport(in)
	switch {
	case err == nil:
	case s == nil:
		t.Refuse(err.Error())
	default:
		t.Warn(err.Error())
		t.Pending = t.Status.Problem
	}
}

// importGrants records the revocations of one series. That is this cluster's own series if the export comes from its
// former standby.
func (s *State) importGrants(g pki.Grants) {
	i := slices.IndexFunc(s.ImportedGrants, func(known pki.Grants) bool { return known.Series == g.Series })
	switch {
	case g.Series == s.Grants.Series:
		s.Grants = mergeGrants(s.Grants, g)
	case i >= 0:
		s.ImportedGrants[i] = mergeGrants(s.ImportedGrants[i], g)
	default:
		s.ImportedGrants = append(s.ImportedGrants, g)
	}
}

// mergeGrants combines two versions of one series. A grant has ended if it has ended in either version.
func mergeGrants(a, b pki.Grants) pki.Grants {
	holders := map[string]uint64{}
	keepUnlessEnded := func(from, other pki.Grants) {
		for holder, number := range from.Holders {
			if number > other.Last || other.Holders[holder] == number {
				holders[holder] = number
			}
		}
	}
	keepUnlessEnded(a, b)
	keepUnlessEnded(b, a)

	a.Holders = holders
	a.Last = max(a.Last, b.Last)
	return a
}

// endImportedGrants revokes the certificates that other clusters have issued to the holder.
func (s *State) endImportedGrants(holder string) {
	for i, g := range s.ImportedGrants {
		s.ImportedGrants[i].Holders = maps.Clone(g.Holders)
		delete(s.ImportedGrants[i].Holders, holder)
	}
}

// publishedGrants returns the grants that the members enforce. The imported series follow the other series in the chain
// of pki.Grants.Source, which the members of earlier releases enforce too.
func (s *State) publishedGrants() *pki.Grants {
	var all []pki.Grants
	for g := &s.Grants; g != nil; g = g.Source {
		all = append(all, *g)
	}
	all = append(all, s.ImportedGrants...)

	for i := range len(all) - 1 {
		all[i].Source = &all[i+1]
	}
	return &all[0]
}

// seriesOf returns the grant numbers of each series in the chain that begins with g, which may be nil.
func seriesOf(g *pki.Grants) (all []pki.Grants) {
	for ; g != nil; g = g.Source {
		all = append(all, pki.Grants{Series: g.Series, Last: g.Last, Holders: g.Holders})
	}
	return all
}
