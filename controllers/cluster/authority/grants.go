package authority

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	"raftsman.dev/api/pki"
	"raftsman.dev/controllers/cluster/plan"
)

const (
	// seriesLength is the number of random characters in pki.Grants.Series: 60 bits.
	seriesLength = 12
	// maxWithdrawnCAs bounds pki.Grants.WithdrawnCAs. A member needs an entry only until it has loaded it once.
	maxWithdrawnCAs = 256
)

// secretHolder returns the holder of the certificates in a Secret. Another name or another user is another holder.
func secretHolder(name string, leaf pki.Leaf) string {
	if leaf.URI != nil {
		return name + " " + leaf.URI.Path
	}
	return name + " " + leaf.CommonName
}

// holders returns the holders that the spec gives access: its Secrets, and the Pods of its ServiceAccounts.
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

// PodLeaf describes the certificates of the Pods of a ServiceAccount. granted is false if it has no grant yet.
func (s *State) PodLeaf(account pki.ServiceAccount) (_ pki.Leaf, granted bool) {
	leaf := account.Leaf()
	leaf.Grant = s.Grants.Of(account.User())
	return leaf, leaf.Grant != ""
}

// grant gives new holders a number, and revokes the certificates of those that have left the spec.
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
	g.Holders = next
}

// hasUnwantedGrant reports whether the state still gives access to a holder that has left the spec.
func (s *State) hasUnwantedGrant(in Input) bool {
	wanted := in.holders()
	for holder := range s.Grants.Holders {
		if _, found := slices.BinarySearch(wanted, holder); !found {
			return true
		}
	}
	return false
}

// withdrawCAs removes CAs of clients at once, and makes the members close the connections of their certificates.
func (s *State) withdrawCAs(matches func(trustedCA) bool) {
	withdrawn := slices.Clone(s.Grants.WithdrawnCAs)
	for _, r := range s.ClientCA {
		if !matches(r) {
			continue
		}
		for _, c := range parse(r.Cert) {
			withdrawn = append(withdrawn, pki.Fingerprint(c))
		}
		s.Revoking = true
	}

	s.ClientCA = slices.DeleteFunc(s.ClientCA, matches)
	s.Grants.WithdrawnCAs = withdrawn[max(len(withdrawn)-maxWithdrawnCAs, 0):]
}

// readmitCAs ends the withdrawal of the CAs that are trusted again.
func (s *State) readmitCAs() {
	withdrawn := slices.Clone(s.Grants.WithdrawnCAs)
	for _, c := range parse(s.ClientCA.PEM()) {
		fingerprint := pki.Fingerprint(c)
		withdrawn = slices.DeleteFunc(withdrawn, func(w string) bool { return w == fingerprint })
	}
	s.Grants.WithdrawnCAs = withdrawn
}

// revocationWaitsFor returns why members may still accept a certificate that the spec revokes; empty if none does. A
// Pod that does not run is no reason: it gets the newest files when it starts.
func (s *State) revocationWaitsFor(in Input) string {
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

// describeRevocation keeps the status from confirming a revocation that is not in force yet.
func (s *State) describeRevocation(in Input, t *plan.TLS) {
	if reason := s.revocationWaitsFor(in); reason != "" {
		t.Revoking = "revoking client certificates: " + reason
		t.Pending = t.Revoking
	}
}
