package authority

import (
	"errors"
	"strings"
	"testing"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
)

// wantAdmitted checks whether a member accepts a client's certificate, considering its CA and all revocations.
func (w *world) wantAdmitted(what string, client Data, want bool) {
	w.t.Helper()
	revoked, err := pki.ParseRevoked(w.members[0][pki.FileClientCRL])
	if err != nil {
		w.t.Fatal(err)
	}

	chain := parse(client[keyCert])
	err = errors.Join(w.verifyClient(w.members[0], client), revoked.Check(chain), w.grants().Check(chain))
	if (err == nil) != want {
		w.t.Errorf("%s: error = %v, want admitted = %t", what, err, want)
	}
}

func TestMovedClusterKeepsTheRevocationsOfItsSource(t *testing.T) {
	// The source revokes one certificate by removing its holder, and another one with a list.
	source := newWorld(t)
	source.Clients["removed"] = pki.Leaf{CommonName: "root", Client: true}
	source.settle()
	removed, listed := Decode(source.stored).ClientSecret("removed"), source.client
	delete(source.Clients, "removed")
	source.Cluster.Spec.TLS.RevocationListSecretName = "crl"
	source.UserSecrets["crl"] = source.revoke(listed)
	source.settle()

	// The new cluster has a list of its own, which must stay in force too.
	w := newRunningWorld(t)
	ownListed := w.client
	w.UserSecrets["crl"] = w.revoke(ownListed)
	w.Cluster.Spec.TLS = api.TLSSpec{ClientCASecretName: "source", RevocationListSecretName: "crl"}
	wantOnlyValid := func(when string, wantValid bool) {
		t.Helper()
		w.settle()
		w.wantAdmitted(when+": a removed holder", removed, false)
		w.wantAdmitted(when+": a listed certificate", listed, false)
		w.wantAdmitted(when+": a certificate on the cluster's own list", ownListed, false)
		w.wantAdmitted(when+": a valid certificate", source.client, wantValid)
		w.wantAdmitted(when+": the cluster's own client", w.client, true)
	}

	onlyCA := Data{keyCA: source.client[keyCA]}
	w.UserSecrets["source"] = onlyCA
	wantOnlyValid("without the revocations", false)
	w.wantRefusal("copy client-grants.json and client.crl")

	w.UserSecrets["source"] = Data{keyCA: onlyCA[keyCA], pki.FileClientGrants: source.Directory[pki.FileClientGrants]}
	wantOnlyValid("without the list", false)
	w.wantRefusal("client.crl is missing")

	w.UserSecrets["source"][pki.FileClientCRL] = source.Directory[pki.FileClientCRL]
	wantOnlyValid("with the revocations", true)
	if got := w.tls.Status.Problem; got != "" {
		t.Errorf("Problem = %q, want none", got)
	}

	w.UserSecrets["source"] = onlyCA
	wantOnlyValid("after the Secret has lost them", true)

	w.Cluster.Spec.TLS.ClientCASecretName = ""
	wantOnlyValid("after the move", false)
}

// The clients of a move that began under release 0.2.0 keep working, and the status asks for the revocations.
func TestMoveOfFirstReleaseKeepsItsClients(t *testing.T) {
	source, w := newRunningWorld(t), newRunningWorld(t)
	s := Decode(w.stored)
	s.ClientCA.add(parse(source.client[keyCA]), true)

	var err error
	if w.stored, err = s.Encode(); err != nil {
		t.Fatal(err)
	}
	w.Cluster.Spec.TLS.ClientCASecretName = "source"
	w.UserSecrets["source"] = source.client
	w.settle()

	w.wantAdmitted("a client of the source", source.client, true)
	if w.tls.Refusal != "" || !strings.Contains(w.tls.Status.Problem, "copy client-grants.json") {
		t.Errorf("Refusal = %q and Problem = %q, want only a problem", w.tls.Refusal, w.tls.Status.Problem)
	}
}
