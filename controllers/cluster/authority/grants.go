package authority

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	"raftsman.dev/api/pki"
	"raftsman.dev/controllers/cluster/model"
)

// Client certificates are revoked through grants. A holder is a client Secret or a ServiceAccount to which the spec
// gives access. Each holder gets a grant, a number that is never reused and that all its certificates carry. Members
// receive the list of valid grants, so removing a holder from the list revokes all its certificates. See pki.Grants.
//
// The list reaches the members as a file in the Secret that they mount as their TLS directory. A revocation is
// therefore not immediate. State.Revoking stays set until all running members have loaded the new files.

const (
	// seriesLength is the number of random characters in pki.Grants.Series, which amounts to 60 bits.
	seriesLength = 12
	// maxWithdrawnCAs is the maximum length of pki.Grants.WithdrawnCAs. Old entries can be dropped, because a member
	// needs to load each entry only once.
	maxWithdrawnCAs = 256
)

// secretHolder returns the holder name for the certificates in the named Secret. It includes the Secret's name and the
// user, so that changing either creates a new holder.
func secretHolder(name string, leaf pki.Leaf) string {
	if leaf.URI != nil {
		return name + " " + leaf.URI.Path
	}
	return name + " " + leaf.CommonName
}

// holders returns the holders to which the spec gives access: the client Secrets and the ServiceAccounts.
func (in Input) holders() (sorted []string) {
	for name, leaf := range in.Clients {
		sorted = append(sorted, secretHolder(name, leaf))
	}
	for _, e := range in.Cluster.AccessEntries() {
		if e.ServiceAccount != "" {
			sorted = append(sorted, pki.ServiceAccount{Namespace: e.Namespace, Name: e.ServiceAccount}.User())
		}
	}

	slices.Sort(sorted)
	return slices.Compact(sorted)
}

// PodLeaf returns the template for the certificates of the Pods that run as account. granted is false if the
// ServiceAccount has no grant yet.
func (s *State) PodLeaf(account pki.ServiceAccount) (_ pki.Leaf, granted bool) {
	leaf := account.Leaf()
	leaf.Grant = s.Grants.Of(account.User())
	return leaf, leaf.Grant != ""
}

// grant assigns a grant number to each new holder, and ends the grants of holders that were removed from the spec.
func (s *State) grant(in Input) {
	g := &s.Grants
	if g.Series == "" {
		g.Series = rand.Text()[:seriesLength]
	}
	s.Revoking = s.Revoking || s.hasUnwantedGrant(in)

	next := map[string]uint64{}
	for _, holder := range in.holders() {
		number, exists := g.Holders[holder]
		if !exists {
			g.Last++
			number = g.Last
		}
		next[holder] = number
	}

	for holder := range g.Holders {
		if _, stays := next[holder]; !stays {
			s.endImportedGrants(holder)
		}
	}
	g.Holders = next
}

// hasUnwantedGrant reports whether the state still gives access to a holder that was removed from the spec.
func (s *State) hasUnwantedGrant(in Input) bool {
	wanted := in.holders()
	for holder := range s.Grants.Holders {
		if _, found := slices.BinarySearch(wanted, holder); !found {
			return true
		}
	}
	return false
}

// withdrawCAs removes the matching client CAs immediately, without a rotation. It also lists them as withdrawn, which
// makes the members close the connections that were authenticated by these CAs.
func (s *State) withdrawCAs(matches func(trustedCA) bool) {
	withdrawn := slices.DeleteFunc(slices.Clone(s.ClientCA), func(r trustedCA) bool { return !matches(r) })
	s.Revoking = s.Revoking || len(withdrawn) > 0
	s.ClientCA = slices.DeleteFunc(s.ClientCA, matches)
	s.Grants.WithdrawnCAs = appendFingerprints(s.Grants.WithdrawnCAs, withdrawn)
}

// appendFingerprints returns a copy of list, extended by the fingerprints of cas and limited to its newest entries.
func appendFingerprints(list []string, cas bundle) []string {
	list = slices.Clone(list)
	for _, c := range parse(cas.PEM()) {
		list = append(list, pki.Fingerprint(c))
	}
	return newest(list)
}

func newest(fingerprints []string) []string {
	return fingerprints[max(len(fingerprints)-maxWithdrawnCAs, 0):]
}

// readmitCAs removes the CAs that are trusted again from the list of withdrawn CAs.
func (s *State) readmitCAs() {
	withdrawn := slices.Clone(s.Grants.WithdrawnCAs)
	for _, c := range parse(s.ClientCA.PEM()) {
		fingerprint := pki.Fingerprint(c)
		withdrawn = slices.DeleteFunc(withdrawn, func(w string) bool { return w == fingerprint })
	}
	s.Grants.WithdrawnCAs = withdrawn
}

// revocationWaitsFor explains why members may still accept a certificate that the spec revokes. It returns "" if no
// member does. Pods that are not running are ignored, because they get the newest files when they start.
func (s *State) revocationWaitsFor(in Input) string {
	// s.Directory() is the content that the members' Secret should have, and in.Directory is its actual content. Each
	// member reports the digest of the files that it has loaded, which Uses compares.
	digest := pki.Digest(s.Directory())
	if s.hasUnwantedGrant(in) || (s.Revoking && pki.Digest(in.Directory) != digest) {
		return "waiting for the Secrets to be updated"
	}

	var names []string
	for _, p := range in.Seen.Pods {
		mayServe := p.Running || p.Report != nil
		if s.Revoking && mayServe && !Uses(p, digest) {
			names = append(names, p.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("waiting for %s to load the members' Secret", strings.Join(names, ", "))
}

// describeRevocation marks t as pending while a revocation has not taken effect on all members.
func (s *State) describeRevocation(in Input, t *model.TLS) {
	if reason := s.revocationWaitsFor(in); reason != "" {
		t.Revoking = "revoking client certificates: " + reason
		t.Pending = t.Revoking
	}
}
