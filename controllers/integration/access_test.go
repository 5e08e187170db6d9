//go:build integration

package integration

import (
	"context"
	"crypto/x509"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
)

// spec.access lists the users of a cluster and their key prefixes. The operator stores these users in the members, and
// gives each a client certificate: in a Secret, or directly to the Pod if the operator runs as a certificate signer.
// The members are simulated, and c.suite.sim.withGroup gives access to their shared state.

// SetAccess sets the users of the simulated Raft group. Like a real member, it accepts the request whenever the group
// has a leader.
func (m *member) SetAccess(_ context.Context, r admin.AccessRequest) error {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	g := m.group()
	if g == nil || g.id != r.ClusterID || g.leader == "" || g.rejectsAccess {
		return &admin.Error{Reason: admin.ReasonUnavailable, Message: "the users cannot be changed now"}
	}
	g.access = r.Access
	return nil
}

// applyAccess applies spec, and waits until the AccessControlled condition for that spec has the reason and contains
// message.
func (c *cluster) applyAccess(t *testing.T, spec, reason, message string) {
	t.Helper()
	c.setSpec(t, spec)
	c.waitFor(t, "AccessControlled has the reason "+reason, func(r *api.RaftCluster) bool {
		is := condition(r, api.ConditionAccessControlled)
		return is.ObservedGeneration == r.Generation && is.Reason == reason && strings.Contains(is.Message, message)
	})
}

// groupAccess returns the users and the authentication setting that the simulated members have stored.
func (c *cluster) groupAccess() (access admin.Access) {
	c.suite.sim.withGroup(c.namespace, func(g *group, _ map[string]*process) { access = g.access })
	return access
}

// checkClientCertificate checks that the members would accept the PEM certificate as the ServiceAccount's, and returns
// it parsed.
func (c *cluster) checkClientCertificate(t *testing.T, text []byte, namespace, account string) *x509.Certificate {
	t.Helper()
	chain, err := pki.ParseCertificates(text)
	directory, cas := &corev1.Secret{}, x509.NewCertPool()
	if err != nil || !c.exists(t, c.name+"-member", directory) ||
		!cas.AppendCertsFromPEM(directory.Data[pki.FileClientCA]) {
		t.Fatalf("the certificate or the members' CAs are missing: %v", err)
	}

	_, err = chain[0].Verify(x509.VerifyOptions{
		Roots:     cas,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	if got, want := pki.UserOf(chain[0]), "system:serviceaccount:"+namespace+":"+account; got != want || err != nil {
		t.Errorf("the certificate is for %s (verification error %v), want a valid one for %s", got, err, want)
	}

	return chain[0]
}

// This test grants and revokes access for ServiceAccounts. The operator is not a certificate signer at first, so it
// delivers the client certificates in Secrets.
func TestAccessWithSecrets(t *testing.T) {
	const reports = "{serviceAccount: reports, namespace: finance, prefixes: [''], permission: Read}"
	const shop = "{serviceAccount: shop, prefixes: [shop/]}"
	c := newCluster(t, "")
	first := c.runOperator(t)
	c.applyAccess(t, "{replicas: 1, access: ["+reports+", "+shop+"]}", api.ReasonSecrets, "signer is disabled")

	// The format is {enabled [{user passwordHash [{prefix mayRead mayWrite}]}]}.
	want := "{true [" +
		"{system:serviceaccount:finance:reports  [{ true false}]} " +
		"{system:serviceaccount:" + c.namespace + ":shop  [{shop/ true true}]}]}"
	if got := fmt.Sprint(c.groupAccess()); got != want {
		t.Fatalf("access at the members = %s, want %s", got, want)
	}

	// The operator reverts changes that a client makes to the users.
	c.suite.sim.withGroup(c.namespace, func(g *group, _ map[string]*process) { g.access = admin.Access{} })
	c.waitFor(t, "a client's changes are reverted", func(*api.RaftCluster) bool {
		return fmt.Sprint(c.groupAccess()) == want
	})

	// Each entry has a Secret with a valid certificate.
	secret := &corev1.Secret{}
	hasSecret := func(namespace, account string) bool {
		return c.exists(t, "demo-client."+namespace+"."+account, secret)
	}
	for namespace, account := range map[string]string{"finance": "reports", c.namespace: "shop"} {
		if !hasSecret(namespace, account) {
			t.Fatalf("no Secret for %s", account)
		}
		c.checkClientCertificate(t, secret.Data[corev1.TLSCertKey], namespace, account)
	}

	// Restart the operator as a signer. Existing entries keep their Secrets, but new entries get none, unless the API
	// server is too old for the signer.
	if err := first.crash(); err != nil {
		t.Fatal(err)
	}
	c.runOperator(t, asSigner)
	c.applyAccess(t, "{replicas: 1, access: ["+shop+", {serviceAccount: new, prefixes: [new/]}]}",
		c.suite.signerReason(), c.suite.noSigner)
	checkEqual(t, "the kept entry has a Secret", hasSecret(c.namespace, "shop"), true)
	checkEqual(t, "the removed entry has a Secret", hasSecret("finance", "reports"), false)
	isSigner := c.suite.noSigner == ""
	checkEqual(t, "the added entry has a Secret", hasSecret(c.namespace, "new"), !isSigner)

	// Allowing plaintext clients opens neither the keys nor the metrics, even without any entry.
	const allow = "{replicas: 1, tls: {clients: Allow}}"
	c.setSpec(t, allow)
	mode, got := c.waitReady(t).Status.TLS.Clients, c.groupAccess()
	checkEqual(t, "status.tls.clients", mode, api.TLSAllow)
	checkContains(t, "the members' grants", string(c.memberFile(t, pki.FileClientGrants)), `"anonymousMetrics":false`)
	checkEqual(t, "authentication enabled", got.Enabled, true)
	checkEqual(t, "number of users", len(got.Users), 0)

	// Anonymous access lasts as long as the spec asks for it.
	c.applyAccess(t, "{replicas: 1, tls: {clients: Allow}, anonymousAccess: true}", api.ReasonNotEnforced, "")
	checkEqual(t, "authentication enabled with anonymousAccess", c.groupAccess().Enabled, false)
	c.applyAccess(t, allow, c.suite.signerReason(), "")
	checkEqual(t, "authentication enabled after anonymousAccess", c.groupAccess().Enabled, true)
}

// This test gives a user a password and a certificate Secret with a chosen name, in a cluster that accepts plaintext.
func TestAccessOfNamedUsers(t *testing.T) {
	const spec = "{replicas: 1, tls: {clients: Allow, sharedCASecretName: shared}, access: [{user: shop, " +
		"prefixes: [shop/], password: {secretName: login}, certificate: {secretName: shop-tls, caKey: roots.pem}}]}"
	c := newCluster(t, "")
	c.runOperator(t)

	// The password's Secret does not exist yet, and the status must say so.
	c.applyAccess(t, spec, api.ReasonUpdatingAccess, "cannot use Secret login")
	checkContains(t, "Stalled message", condition(c.get(t), api.ConditionStalled).Message, "Secret login")

	awaitPassword := func(password string) {
		c.waitFor(t, "the members check the password "+password, func(*api.RaftCluster) bool {
			got := c.groupAccess()
			return got.Enabled &&
				bcrypt.CompareHashAndPassword([]byte(got.Users[0].PasswordHash), []byte(password)) == nil
		})
	}

	// Creating the Secret sets the password, and changing the Secret changes it.
	login := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: "login"}}
	login.StringData = map[string]string{"password": "first"}
	if err := c.suite.api.Create(t.Context(), login); err != nil {
		t.Fatal(err)
	}
	awaitPassword("first")
	c.waitReady(t)

	login.StringData = map[string]string{"password": "second"}
	if err := c.suite.api.Update(t.Context(), login); err != nil {
		t.Fatal(err)
	}
	awaitPassword("second")

	// The user's Secret has the CA under the chosen key. The shared CA's Secret also has the CA's private key.
	for name, want := range map[string][]string{
		"shop-tls": {"roots.pem", "tls.crt", "tls.key"},
		"shared":   {"ca.crt", "ca.key", "tls.crt", "tls.key"},
	} {
		secret := &corev1.Secret{}
		c.exists(t, name, secret)
		if got := slices.Sorted(maps.Keys(secret.Data)); !slices.Equal(got, want) {
			t.Errorf("Secret %s has the keys %q, want %q", name, got, want)
		}
	}

	// Removing the user deletes both Secrets. Authentication must stay enabled, or plaintext clients would gain full
	// access.
	c.applyAccess(t, "{replicas: 1, tls: {clients: Allow}}", api.ReasonSecrets, "")
	if got := c.groupAccess(); !got.Enabled || len(got.Users) > 0 {
		t.Errorf("access after the last password was removed = %v, want authentication enabled and no users", got)
	}
	if c.exists(t, "shop-tls", &corev1.Secret{}) || c.exists(t, "shared", &corev1.Secret{}) {
		t.Error("Secret shop-tls or shared still exists, want both deleted with their fields in the spec")
	}
}

// Access changes and membership changes do not wait for each other.
func TestAccessAndMembershipAreIndependent(t *testing.T) {
	c := newCluster(t, "")
	c.runOperator(t)
	c.applyAccess(t, "{replicas: 1, access: [{serviceAccount: shop, prefixes: [a]}]}", api.ReasonSecrets, "")

	// Block both kinds of change: the members reject new users, and learners never catch up. Then request both.
	c.suite.sim.withGroup(c.namespace, func(g *group, _ map[string]*process) { g.rejectsAccess, g.slow = true, true })
	c.applyAccess(t, "{replicas: 3}", api.ReasonUpdatingAccess, "the users cannot be changed now")
	c.waitFor(t, "learners are added although SetAccess fails",
		func(r *api.RaftCluster) bool { return r.Status.Learners == 2 })

	// Unblock only the access change.
	c.suite.sim.withGroup(c.namespace, func(g *group, _ map[string]*process) { g.rejectsAccess = false })
	c.waitFor(t, "access is revoked although the learners lag", func(*api.RaftCluster) bool {
		return len(c.groupAccess().Users) == 0
	})
}

// The largest valid spec.access fits into a request to a member, and any larger list is rejected.
func TestLargestAccessListFitsIntoRequest(t *testing.T) {
	// spec returns a list with the longest ServiceAccount names and namespaces that are allowed.
	spec := func(entries, prefixes, length int) string {
		var list, all []string
		for i := range prefixes {
			list = append(list, fmt.Sprintf("'%c%s'", 'a'+i, strings.Repeat("<", length-1))) // six bytes each in JSON
		}
		for i := range entries {
			all = append(all, fmt.Sprintf("{serviceAccount: s%0127d, namespace: n%062d, prefixes: [%s]}",
				i, i, strings.Join(list, ", ")))
		}
		return "{replicas: 1, access: [" + strings.Join(all, ", ") + "]}"
	}

	c := newCluster(t, "{replicas: 1}")
	const (
		maxEntries  = 64
		maxPrefixes = 16
		maxLength   = 128
	)
	for _, size := range [][3]int{{maxEntries + 1, 1, 1}, {1, maxPrefixes + 1, 1}, {1, 1, maxLength + 1}} {
		if err := c.apply(t.Context(), spec(size[0], size[1], size[2])); !apierrors.IsInvalid(err) {
			t.Errorf("entries, prefixes and prefix length %v: error = %v, want Invalid", size, err)
		}
	}

	c.runOperator(t, asSigner)
	c.waitReady(t)
	c.applyAccess(t, spec(maxEntries, maxPrefixes, maxLength), c.suite.signerReason(), "")
}

// Release 0.2.0 accepted the mode Disable without any password. Such a RaftCluster can still be edited.
func TestStoredClusterWithoutTLSStaysValid(t *testing.T) {
	c := newCluster(t, "{replicas: 1, tls: {clients: Allow}}")
	c.rewriteStored(t, `"clients":"Allow"`, `"clients":"Disable"`)
	c.setSpec(t, "{replicas: 3, tls: {clients: Disable}}")
	c.setSpec(t, "{replicas: 3, tls: {clients: Disable}, anonymousAccess: true}")
}
