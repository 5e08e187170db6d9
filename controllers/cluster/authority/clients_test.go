package authority

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/big"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
)

// These tests cover how clients get and lose access: passwords, the shared CA and revocations. They run in a simulated
// cluster (see world_test.go), in which w.settle runs the operator until nothing changes.
//
// The shared CA is a client CA whose key the operator gives to another program, such as Kamaji. That program then
// issues its own client certificates, called tenant certificates here.

// addUser adds a user whose password is in a Secret of the same name.
func (w *world) addUser(name string) {
	source := &api.PasswordSource{SecretName: api.ObjectName(name), Key: "p"}
	w.Cluster.Spec.Access = append(w.Cluster.Spec.Access, api.AccessEntry{User: name, Password: source})
}

// wantRefusal checks that the spec is rejected with a message that contains text.
func (w *world) wantRefusal(text string) {
	w.t.Helper()
	if !strings.Contains(w.tls.Refusal, text) {
		w.t.Errorf("Refusal = %q, want it to contain %q", w.tls.Refusal, text)
	}
}

func TestPasswordFollowsItsSecret(t *testing.T) {
	w := newWorld(t)
	// hashOf replaces the user's password Secret, or deletes it if secret is nil, and returns the resulting hash.
	hashOf := func(secret Data) string {
		w.UserSecrets["shop"] = secret
		if secret == nil {
			delete(w.UserSecrets, "shop")
		}
		w.settle()
		return w.tls.Passwords.Hashes["shop"]
	}

	w.addUser("shop")
	if got := hashOf(nil); got != "" {
		t.Errorf("hash without a password Secret = %q, want none", got)
	}
	w.wantRefusal("cannot use Secret shop: it does not exist")

	first := hashOf(Data{"p": []byte("first")})
	if err := bcrypt.CompareHashAndPassword([]byte(first), []byte("first")); err != nil {
		t.Errorf("hash does not match the password in the Secret: %v", err)
	}
	if got := w.tls.Passwords.Problem; got != "" {
		t.Errorf("Passwords.Problem with a valid Secret = %q, want none", got)
	}

	// If the Secret is deleted, lacks the key or has too long a password, the user keeps the previous password.
	for _, unusable := range []Data{nil, {"other": []byte("a")}, {"p": make([]byte, maxPasswordBytes+1)}} {
		if got := hashOf(unusable); got != first {
			t.Errorf("hash with the unusable Secret %q = %q, want the previous hash %q", unusable, got, first)
		}
		w.wantRefusal("Secret shop")
	}

	if bcrypt.CompareHashAndPassword([]byte(hashOf(Data{"p": []byte("second")})), []byte("second")) != nil {
		t.Error("hash does not match the new password after the Secret changed")
	}

	w.Cluster.Spec.Access = nil
	w.settle()
	if kept := Decode(w.stored).Passwords; len(kept) > 0 {
		t.Errorf("stored passwords after removing the user = %v, want none", kept)
	}
}

// Hashing is slow, so one reconcile hashes only hashesPerStep passwords. One more password takes a second reconcile.
func TestManyPasswordsTakeSeveralSteps(t *testing.T) {
	w := newRunningWorld(t)
	for i := range hashesPerStep + 1 {
		w.addUser(fmt.Sprint("u", i))
		w.UserSecrets[fmt.Sprint("u", i)] = Data{"p": []byte("a")}
	}

	for _, wantPending := range []bool{true, false} {
		w.reconcile()
		if pending := w.tls.Pending != ""; pending != wantPending {
			t.Errorf("Pending = %q, want non-empty = %t", w.tls.Pending, wantPending)
		}
	}
}

func TestPasswordsAllowDisablingTLSWithAuthenticationEnabled(t *testing.T) {
	w := newRunningWorld(t)
	w.auth = true
	w.addUser("root")
	w.Cluster.Spec.TLS.Clients = api.TLSDisable
	w.settle()
	w.wantMode(pki.ModeDisable)
}

// issueTenantCert issues a client certificate from the shared CA in the client's Secret. Like Kamaji, it signs with the
// first certificate in ca.crt.
func (w *world) issueTenantCert() Data {
	w.t.Helper()
	first := pki.EncodeCertificates(parse(w.client[keyCA])[0])
	ca, err := pki.ParseCA(pki.KeyPair{Cert: first, Key: w.client[keyCAKey]})
	if err != nil {
		w.t.Fatal(err)
	}

	pair, err := ca.Issue(pki.Leaf{CommonName: "tenant", Client: true}, w.Now, 3650*day)
	if err != nil {
		w.t.Fatal(err)
	}
	return Data{keyCert: pair.Cert, keyKey: pair.Key}
}

// wantAccepted checks that the first member accepts the client's certificate.
func (w *world) wantAccepted(what string, client Data) {
	w.t.Helper()
	if err := w.verifyClient(w.members[0], client); err != nil {
		w.t.Errorf("%s: verification error = %v, want nil", what, err)
	}
}

// wantRejected checks that the first member rejects the client's certificate.
func (w *world) wantRejected(what string, client Data) {
	w.t.Helper()
	if w.verifyClient(w.members[0], client) == nil {
		w.t.Errorf("%s: the certificate is accepted, want it rejected", what)
	}
}

func TestSharedCAIsPublishedRotatedAndRemoved(t *testing.T) {
	w := newRunningWorld(t)
	w.Cluster.Spec.TLS.SharedCASecretName = clientName
	w.reconcile()
	if w.Published[clientName][keyCAKey] != nil {
		t.Error("the shared CA's key was published before the members trust the CA")
	}

	w.settle()
	first := w.issueTenantCert()
	w.wantAccepted("a tenant", first)

	// After a rotation, the certificates of both CAs work.
	w.requestRotation()
	w.settle()
	second := w.issueTenantCert()
	w.wantAccepted("a tenant of the previous CA", first)
	w.wantAccepted("a tenant of the new CA", second)

	// The previous CA is trusted for one more certificate lifetime.
	w.runFor(Lifetime(w.Cluster) + day)
	w.wantRejected("a tenant of the retired CA", first)
	w.wantAccepted("a tenant of the new CA, later", second)

	// Removing the field ends the trust immediately.
	w.Cluster.Spec.TLS.SharedCASecretName = ""
	w.settle()
	w.wantRejected("a tenant after the removal of the field", second)
}

// If other clients trusted the shared CA, the program that has its key could impersonate the cluster.
func TestOtherClientsNeverTrustTheSharedCA(t *testing.T) {
	w := newWorld(t)
	w.Cluster.Spec.TLS.SharedCASecretName = clientName
	w.settle()
	shared := Decode(w.stored).Shared.CA.Cert

	for _, when := range []string{"at first", "after the loss of the CAs"} {
		if bytes.Contains(Decode(w.stored).ClientSecret("other")[keyCA], shared) {
			t.Errorf("%s: another client's ca.crt contains the shared CA, want it absent", when)
		}
		w.stored = nil
		w.reconcile()
	}
}

// revoke returns a Secret with a revocation list that contains the client's certificate.
func (w *world) revoke(client Data) Data {
	w.t.Helper()
	ca := Decode(w.stored).ClientIssuer.CA
	signer, err := tls.X509KeyPair(ca.Cert, ca.Key)
	if err != nil {
		w.t.Fatal(err)
	}
	signer.Leaf.KeyUsage |= x509.KeyUsageCRLSign

	entry := x509.RevocationListEntry{SerialNumber: parse(client[keyCert])[0].SerialNumber, RevocationTime: w.Now}
	list := &x509.RevocationList{
		Number:                    big.NewInt(1),
		NextUpdate:                w.Now,
		RevokedCertificateEntries: []x509.RevocationListEntry{entry},
	}
	der, err := x509.CreateRevocationList(rand.Reader, list, signer.Leaf, signer.PrivateKey.(crypto.Signer))
	if err != nil {
		w.t.Fatal(err)
	}
	return Data{keyCRL: der}
}

func TestRevocationListFollowsItsSecret(t *testing.T) {
	w := newRunningWorld(t)
	stolen := w.client
	list := w.revoke(stolen)

	w.Cluster.Spec.TLS.RevocationListSecretName = "crl"
	w.settle()
	w.wantRefusal("cannot use Secret crl: it does not exist")

	// The list revokes the client's certificate, so the operator issues a new one.
	w.UserSecrets["crl"] = list
	w.settle()
	if bytes.Equal(w.client[keyKey], stolen[keyKey]) {
		t.Error("the revoked certificate was not replaced")
	}

	w.UserSecrets["crl"] = Data{keyCRL: []byte("damaged")}
	w.settle()
	w.wantRefusal("cannot use Secret crl: ca.crl")
	if !bytes.Equal(w.members[0][pki.FileClientCRL], list[keyCRL]) {
		t.Error("the members lost the last usable revocation list when its Secret became invalid")
	}

	w.Cluster.Spec.TLS.RevocationListSecretName = ""
	w.settle()
	if revoked, err := pki.ParseRevoked(w.members[0][pki.FileClientCRL]); err != nil || len(revoked) > 0 {
		t.Errorf("after the removal of the field, the members' list revokes %v (error: %v), want none", revoked, err)
	}
}

// version1List is the output of `openssl ca -gencrl` without the setting crlnumber. It revokes the serial number 42.
const version1List = `-----BEGIN X509 CRL-----
MIGnME8wCgYIKoZIzj0EAwIwDTELMAkGA1UEAwwCY2EXDTI3MDEwNTE1NDk0NVoX
DTI3MDEwNjE1NDk0NVowFDASAgEqFw0yNzAxMDEwMDAwMDBaMAoGCCqGSM49BAMC
A0gAMEUCIF+82DFa7GK0dJkB+ucJXsWraWOZjMh3bUc4O6cE8AH+AiEA5h1B5zja
eZG/BqqQ2Dv3F1iQvHmtLwB7DE+hweFEb6w=
-----END X509 CRL-----
`

// OpenSSL writes a version 1 list unless the CA's configuration sets crlnumber.
func TestVersion1ListReachesTheMembers(t *testing.T) {
	w := newRunningWorld(t)
	w.Cluster.Spec.TLS.RevocationListSecretName = "crl"
	w.UserSecrets["crl"] = Data{keyCRL: []byte(version1List)}
	w.settle()
	if got := w.members[0][pki.FileClientCRL]; !bytes.Equal(got, []byte(version1List)) {
		t.Errorf("the members have the list\n%s\nwant\n%s", got, version1List)
	}

	source := Data{pki.FileClientGrants: w.Directory[pki.FileClientGrants], pki.FileClientCRL: []byte(version1List)}
	if _, err := parseSource(source); err != nil {
		t.Errorf("the list of another cluster is rejected: %v", err)
	}
}

func TestNoRevocationsAreWrittenAsValidList(t *testing.T) {
	for _, stored := range []string{"", pki.NoRevocationList} {
		s := &State{RevocationList: []byte(stored)}
		if revoked, err := pki.ParseRevoked(s.Directory()[pki.FileClientCRL]); err != nil || len(revoked) > 0 {
			t.Errorf("with the stored list %q, client.crl revokes %v (error: %v), want none", stored, revoked, err)
		}
	}
}

// A revocation takes effect once all running members have loaded the new files. Adding an access entry or renewing a
// certificate does not count as a revocation.
func TestRevocationWaitsForMembers(t *testing.T) {
	w := newRunningWorld(t)
	const pending, notPending = true, false
	reconcileAndWant := func(when string, wantPending bool) {
		t.Helper()
		w.reconcile()
		if (w.tls.Revoking != "") != wantPending {
			t.Errorf("%s: Revoking = %q, want non-empty = %t", when, w.tls.Revoking, wantPending)
		}
	}

	w.Cluster.Spec.Access = []api.AccessEntry{{ServiceAccount: "app"}}
	reconcileAndWant("after a new entry", notPending)
	w.settle()

	w.Cluster.Spec.Access = nil
	reconcileAndWant("after its removal", pending)
	reconcileAndWant("before the members load the files", pending)

	// A member that is down does not count, because it loads the new files when it starts.
	w.down = 1
	w.loadSecrets()
	reconcileAndWant("with a member that does not run", notPending)

	w.Now = w.Now.Add(61 * day) // certificates are renewed after 60 days
	reconcileAndWant("after a renewal", notPending)
}

// A client CA that is removed from the spec is withdrawn, so that members close its connections, until it is added
// again.
func TestRemovedFieldWithdrawsCAs(t *testing.T) {
	w := newRunningWorld(t)
	w.UserSecrets["company"] = w.newUserSecret(pki.Leaf{CommonName: "root", Client: true}, day)

	for i, name := range []string{"company", "", "company"} {
		w.Cluster.Spec.TLS.ClientCASecretName = name
		w.settle()

		grants, _ := pki.ParseGrants(w.members[0][pki.FileClientGrants])
		err := grants.Check(parse(w.UserSecrets["company"][keyCA]))
		if wantErr := name == ""; (err != nil) != wantErr {
			t.Errorf("step %d, clientCASecretName %q: Check error = %v, want an error = %t", i, name, err, wantErr)
		}
	}
}
